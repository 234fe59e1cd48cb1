// The owner's corrections of meters.
