// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"margay.dev/internal/durable"
	"margay.dev/wire/control"
)

const (
	// authoritiesFile replaces a joined node's ca.key from the first rotation. It holds the issuing CA's
	// certificate and key, and then the certificate of the other trusted CA. It is one file, so that a
	// crash cannot leave a mismatched pair. [RenewMember] derives ca.crt from it.
	authoritiesFile = "authorities.pem"
	// nextCAFile holds the new CA's certificate and key while [RotateCA] replaces ca.crt and ca.key.
	nextCAFile = "ca.next"
)

// successor generates the CA that replaces old. It keeps the cluster's name.
func successor(old *x509.Certificate, now time.Time) (pair, error) {
	template := caTemplate(clusterOf(old), now)
	template.Subject.SerialNumber = strconv.Itoa(control.CAGeneration(old) + 1)
	return newPair(template, nil)
}

// NextAuthority generates the successor of a CA. Both are in the form of [ReadAuthority].
func NextAuthority(current []byte, now time.Time) ([]byte, error) {
	old, err := parsePair(current)
	if err != nil {
		return nil, fmt.Errorf("read CA: %w", err)
	}
	next, err := successor(old.cert, now)
	if err != nil {
		return nil, fmt.Errorf("create CA: %w", err)
	}
	return next.pem(), nil
}

// CABundle returns the certificates in PEM text as a client needs them: newest first, and without keys.
func CABundle(text []byte) (bundle []byte) {
	all := control.ParseCAs(text)
	slices.SortStableFunc(all, func(a, b *x509.Certificate) int { return control.CAGeneration(b) - control.CAGeneration(a) })
	for _, ca := range all {
		bundle = append(bundle, certificatePEM(ca)...)
	}
	return bundle
}

// SaveAuthorities sets a joined node's issuing CA, and another one to trust, which may be empty. Both are
// in the form of [ReadAuthority]. They take effect with the next [RenewMember].
func SaveAuthorities(dir string, issuer, other []byte) error {
	ca, err := parsePair(issuer)
	if err != nil {
		return fmt.Errorf("read CA: %w", err)
	}
	if err := updateFile(filepath.Join(dir, authoritiesFile), append(ca.pem(), CABundle(other)...)); err != nil {
		return err
	}
	if err := os.Remove(keyPath(dir, caName)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// readIssuer returns a joined node's issuing CA. bundle is the due content of ca.crt, or nil before the
// first rotation.
func readIssuer(dir string) (ca pair, bundle []byte, err error) {
	// This is read first, because a concurrent SaveAuthorities removes it last.
	first, firstErr := readFiles(certPath(dir, caName), keyPath(dir, caName))
	text, err := ReadPEM(filepath.Join(dir, authoritiesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return first, nil, firstErr
	}
	if err != nil {
		return ca, nil, err
	}
	ca, err = parsePair(text)
	return ca, CABundle(text), err
}

// updateFile writes a file only if it differs, so that a full disk fails no call that changes nothing.
func updateFile(path string, b []byte) error {
	if have, err := os.ReadFile(path); err == nil && bytes.Equal(have, b) {
		return nil
	}
	return durable.WriteFile(path, b)
}

// RotateCA replaces the CA that [CreateCA] has put in dir. ca.key becomes the new CA's key, and ca.crt
// lists the new certificate before the old one. An interrupted call can be repeated.
func RotateCA(dir string) error {
	text, current, err := readCA(dir)
	if err != nil {
		return err
	}
	pending := filepath.Join(dir, nextCAFile)
	next, err := readPair(pending)
	if errors.Is(err, fs.ErrNotExist) {
		next, err = beginRotation(dir, text, current)
	}
	if err != nil {
		return err
	}
	if !current.Equal(next.cert) {
		text = append(certificatePEM(next.cert), text...)
	}
	if err := durable.WriteFile(keyPath(dir, caName), next.keyPEM()); err != nil {
		return err
	}
	if err := durable.WriteFile(certPath(dir, caName), text); err != nil {
		return err
	}
	return os.Remove(pending)
}

// beginRotation generates and saves the successor of the CA in dir. text is the content of ca.crt.
func beginRotation(dir string, text []byte, current *x509.Certificate) (pair, error) {
	if isRotating(text, current) {
		return pair{}, fmt.Errorf("%s already lists a new CA: finish that rotation first", certPath(dir, caName))
	}
	// A node's directory has ca.crt too. A CA that began there would be known to no other.
	if _, err := os.Stat(keyPath(dir, caName)); err != nil {
		return pair{}, fmt.Errorf("read CA: %w", err)
	}
	next, err := successor(current, time.Now())
	if err != nil {
		return pair{}, fmt.Errorf("create CA: %w", err)
	}
	return next, durable.WriteFile(filepath.Join(dir, nextCAFile), next.pem())
}

// isRotating reports whether ca.crt, whose first certificate is given, still lists a replaced CA.
func isRotating(text []byte, first *x509.Certificate) bool {
	return control.CAGeneration(first) > 1 && len(control.ParseCAs(text)) > 1
}

// FinishCARotation removes all but the new CA from ca.crt in dir. See [RotateCA].
func FinishCARotation(dir string) error {
	text, current, err := readCA(dir)
	if err != nil {
		return err
	}
	if !isRotating(text, current) {
		return fmt.Errorf("%s lists no replaced CA, so no rotation is in progress", certPath(dir, caName))
	}
	return durable.WriteFile(certPath(dir, caName), certificatePEM(current))
}
