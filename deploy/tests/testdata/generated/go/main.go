// Command main uses the generated Go client, as TestGeneratedClients describes.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	openapi "github.com/GIT_USER_ID/GIT_REPO_ID"
)

func main() {
	config := openapi.NewConfiguration()
	config.Servers[0].URL = os.Args[1]
	api := openapi.NewAPIClient(config).DefaultAPI
	key := os.Args[2]
	ctx := context.Background()

	grant, _, err := api.Acquire(ctx).AcquireRequest(*openapi.NewAcquireRequest(key)).Execute()
	check(err)
	fmt.Println("acquired", grant.LeaseMs)
	token := openapi.StringAsRenewRequestToken(&grant.Token)

	renew := openapi.NewRenewRequest(key, token, text("1m"))
	renewal, _, err := api.Renew(ctx).RenewRequest(*renew).Execute()
	check(err)
	fmt.Println("renewed", renewal.LeaseMs)

	acquire := openapi.NewAcquireRequest(key)
	acquire.SetWait(seconds(0))
	acquire.SetLease(seconds(90.5))
	_, response, err := api.Acquire(ctx).AcquireRequest(*acquire).Execute()
	if response == nil {
		log.Fatal(err)
	}
	fmt.Println("refused", response.StatusCode)

	_, _, err = api.Release(ctx).ReleaseRequest(*openapi.NewReleaseRequest(key, token)).Execute()
	check(err)

	grant, _, err = api.Acquire(ctx).AcquireRequest(*acquire).Execute()
	check(err)
	fmt.Println("acquired", grant.LeaseMs)

	release := openapi.NewReleaseRequest(key, openapi.StringAsRenewRequestToken(&grant.Token))
	release.SetDelay(text("1m"))
	_, _, err = api.Release(ctx).ReleaseRequest(*release).Execute()
	check(err)

	holders, _, err := api.Holders(ctx).Key(key).Execute()
	check(err)
	fmt.Println("released", holders.Holders[0].Released)
}

func seconds(n float32) openapi.Duration { return openapi.Float32AsDuration(&n) }

func text(s string) openapi.Duration { return openapi.StringAsDuration(&s) }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
