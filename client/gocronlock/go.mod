module github.com/holdfast-lock/holdfast/client/gocronlock

go 1.27.0

// This applies only inside the checkout. Users get the version that is required below.
replace github.com/holdfast-lock/holdfast => ../../

require (
	github.com/go-co-op/gocron/v2 v2.23.2
	github.com/google/uuid v1.6.0
	github.com/holdfast-lock/holdfast v0.21.0
)

require (
	github.com/jonboulle/clockwork v0.5.0 // indirect
	github.com/robfig/cron/v3 v3.0.1 // indirect
	golang.org/x/sys v0.51.0 // indirect
)
