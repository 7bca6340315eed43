module scribe.invalid/interop

go 1.27

// The first release whose tile reader checks every tile. tests/interop/run replaces it with the toolchain's copy, and Debian's.
require golang.org/x/mod v0.40.0
