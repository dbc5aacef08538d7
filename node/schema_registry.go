// SPDX-License-Identifier: Apache-2.0

package node

// SchemaRegistry enables a schema registry with Confluent's REST API.
type SchemaRegistry struct {
	// Listen is the TCP address. The default is port 8081 on the host of [Config.Listen], or on 127.0.0.1 with
	// Dev and without Plaintext. A loopback address serves plain HTTP, and any other TLS.
	Listen string
	// Advertise is the HOST or HOST:PORT in the registry's URL. The default is the host that the node advertises
	// to native clients, with the port of Listen.
	Advertise string
	// Dev gives requests without a login full access to default/default, if the registry serves plain HTTP.
	Dev bool
	// Plaintext serves plain HTTP on any address. The node logs a warning.
	Plaintext bool
}
