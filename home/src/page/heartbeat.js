// The URL that the module calls to show that it is alive.
