// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"fmt"
	"log"
	"net/netip"

	"margay.dev/client"
)

// binaryAddr stores an IP address in 4 or 16 bytes.
type binaryAddr struct{}

func (binaryAddr) Marshal(a netip.Addr) ([]byte, error)       { return a.MarshalBinary() }
func (binaryAddr) Unmarshal(data []byte, a *netip.Addr) error { return a.UnmarshalBinary(data) }

// Give a handle another encoding than JSON.
func ExampleCodec() {
	ctx := context.Background()
	c, err := client.ConnectNamed(ctx, "local")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	hosts := c.CacheOf[netip.Addr]("hosts", binaryAddr{})
	if _, err := hosts.Put(ctx, "db", netip.MustParseAddr("192.0.2.7")); err != nil {
		log.Fatal(err)
	}
	fmt.Println(hosts.Get(ctx, "db"))
}
