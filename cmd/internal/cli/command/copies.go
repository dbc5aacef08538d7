// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"strconv"
	"strings"
	"sync"
	"time"

	"margay.dev/cmd/internal/copies"
)

// LongProgress is like Progress, but without a terminal it prints a line every ten seconds.
func (a *App) LongProgress(state func() string) (stop func()) {
	if a.Streams.ErrTerminal {
		return a.Progress(state)
	}
	quit := make(chan struct{})
	var printing sync.WaitGroup
	printing.Go(func() {
		for {
			select {
			case <-quit:
				return
			case <-time.After(10 * time.Second):
				a.Warn("%s", state())
			}
		}
	})
	return func() {
		close(quit)
		printing.Wait()
	}
}

// WithCopies runs a command that reads the brokers' copies.
func (a *App) WithCopies(wait time.Duration, do func(*Target, *copies.Client) error) error {
	t, err := a.Target()
	if err != nil {
		return err
	}
	return a.WithCopiesOf(t, wait, func(c *copies.Client) error { return do(t, c) })
}

// WithCopiesOf is [App.WithCopies] for a target that the caller has resolved.
func (a *App) WithCopiesOf(t *Target, wait time.Duration, do func(*copies.Client) error) (err error) {
	c := &copies.Client{TLS: &tls.Config{MinVersion: tls.VersionTLS13}, Timeout: a.Global.Timeout, Wait: wait}
	for _, address := range t.Addresses {
		if address, err = BrokerAddress(address); err != nil {
			return err
		}
		address, tcp := strings.CutPrefix(address, SchemeTLS)
		c.Seeds, c.TCP = append(c.Seeds, address), c.TCP || tcp
	}
	if c.REST, err = a.REST(t); err != nil {
		return err
	}
	defer c.REST.Close()
	if t.CA != "" { // checked by REST
		c.TLS.RootCAs = x509.NewCertPool()
		c.TLS.RootCAs.AppendCertsFromPEM([]byte(cmp.Or(t.LearnedCA, t.CA)))
	}
	return do(c)
}

// Count formats a number with its noun.
func Count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return strconv.Itoa(n) + " " + thing + "s"
}
