module hostd.local/sdk

// Go refuses a dependency that names a later version than the module that uses it, and released templates name this one.
go 1.24
