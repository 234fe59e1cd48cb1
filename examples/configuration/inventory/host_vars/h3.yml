# This host is larger. Its variables win over those of its groups.
weight: 2
cache_megabytes: 128
