cache_megabytes: 64
