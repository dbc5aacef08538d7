// SPDX-License-Identifier: Apache-2.0

// Command app publishes to the stream "orders" with nothing but the context in MARGAY_CONTEXT.
//
// With an argument, it publishes that value. Without one, it publishes numbers until it is stopped, and
// prints each one that was acknowledged, or the error.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func main() {
	k, err := control.LoadContext(os.Getenv("MARGAY_CONTEXT"))
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.Connect(context.Background(), "", client.WithContext(*k))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	orders := c.Publisher("orders")
	publish := func(value string) {
		if _, err := orders.Publish(context.Background(), client.Record{Key: []byte(value), Value: []byte(value)}); err != nil {
			fmt.Println("failed:", value, err)
		} else {
			fmt.Println(value)
		}
	}
	if len(os.Args) > 1 {
		publish(os.Args[1])
		return
	}
	for n := 0; ; n++ {
		publish(strconv.Itoa(n))
		time.Sleep(50 * time.Millisecond)
	}
}
