// SPDX-License-Identifier: Apache-2.0

package kafkalogin

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// setCiphers limits the suites to those of ssl.cipher.suites, which has Java's names. As in Java, a version of
// TLS without a listed suite is off. It must run after the versions and the verification are set.
func (s *settings) setCiphers(c *tls.Config) error {
	names := strings.Fields(strings.ReplaceAll(s.get("ssl.cipher.suites"), ",", " "))
	if len(names) == 0 {
		return nil
	}
	has13 := false
	for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		switch {
		case !slices.Contains(names, suite.Name):
		case slices.Contains(suite.SupportedVersions, tls.VersionTLS13):
			has13 = true
		default:
			c.CipherSuites = append(c.CipherSuites, suite.ID)
		}
	}
	use12 := len(c.CipherSuites) > 0 && c.MinVersion != tls.VersionTLS13
	use13 := has13 && c.MaxVersion != tls.VersionTLS12
	switch {
	case !use12 && !use13:
		return errors.New("ssl.cipher.suites names no supported suite of the enabled protocols: " +
			"use Java's names, such as TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, or remove the setting")
	case !use12:
		c.MinVersion = tls.VersionTLS13
	case !use13:
		c.MaxVersion = tls.VersionTLS12
	}
	// Go always offers all suites of TLS 1.3, so the broker's choice is checked.
	verify := c.VerifyConnection
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if chosen := tls.CipherSuiteName(state.CipherSuite); !slices.Contains(names, chosen) {
			return fmt.Errorf("the broker has chosen %s, and the import cannot offer fewer suites of TLS 1.3: add it to ssl.cipher.suites", chosen)
		}
		if verify == nil {
			return nil
		}
		return verify(state)
	}
	return nil
}
