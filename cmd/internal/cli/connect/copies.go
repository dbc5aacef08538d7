// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"strings"
	"time"

	"margay.dev/transfer/copies"
)

// WithCopies runs a command that reads the brokers' copies.
func (conn *Connector) WithCopies(wait time.Duration, do func(*Target, *copies.Client) error) error {
	t, err := conn.Target()
	if err != nil {
		return err
	}
	return conn.WithCopiesOf(t, wait, func(c *copies.Client) error { return do(t, c) })
}

// WithCopiesOf is [Connector.WithCopies] for a target that the caller has resolved.
func (conn *Connector) WithCopiesOf(t *Target, wait time.Duration, do func(*copies.Client) error) (err error) {
	c := &copies.Client{TLS: &tls.Config{MinVersion: tls.VersionTLS13}, Timeout: conn.global.Timeout, Wait: wait}
	for _, address := range t.Addresses {
		if address, err = BrokerAddress(address); err != nil {
			return err
		}
		address, tcp := strings.CutPrefix(address, SchemeTLS)
		c.Seeds, c.TCP = append(c.Seeds, address), c.TCP || tcp
	}
	if c.REST, err = conn.REST(t); err != nil {
		return err
	}
	defer c.REST.Close()
	if t.CA != "" { // checked by REST
		c.TLS.RootCAs = x509.NewCertPool()
		c.TLS.RootCAs.AppendCertsFromPEM([]byte(cmp.Or(t.LearnedCA, t.CA)))
	}
	return do(c)
}
