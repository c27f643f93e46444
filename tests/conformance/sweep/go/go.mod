module plugins.local/sweep

go 1.27

require (
	github.com/google/uuid v1.6.0
	github.com/shopspring/decimal v1.6.0
	hostd.local/sdk v0.0.0
)

replace hostd.local/sdk => ../../../../guest-sdk/go
