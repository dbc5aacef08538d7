// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
)

const (
	// minSecret keeps out passwords: any server at a peer's address receives a proof, and can guess offline.
	minSecret = 32
	maxSecret = 4096

	proofHeader = "Margay-Peer-Proof"
	asker       = "request"
	responder   = "response"
)

// SecretFile is the path of the shared secret. It is read at each use, so that it can be replaced.
type SecretFile string

// Ensure checks the file. If it does not exist, Ensure creates it with a random secret, and reports that.
func (f SecretFile) Ensure() (created bool, err error) {
	if _, err = f.read(); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	err = f.create()
	if errors.Is(err, fs.ErrExist) { // another node on the same volume was first
		_, err = f.read()
		return false, err
	}
	if err != nil {
		return false, fmt.Errorf("%s does not exist, and cannot be created: %w", f, err)
	}
	return true, nil
}

// create links a complete file into place, so that no other node reads a part or replaces it.
func (f SecretFile) create() error {
	temp, err := os.CreateTemp(filepath.Dir(string(f)), ".secret")
	if err != nil {
		return err
	}
	defer os.Remove(temp.Name()) //nolint:errcheck // only its owner can read it
	_, err = fmt.Fprintln(temp, rand.Text()+rand.Text())
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return err
	}
	return os.Link(temp.Name(), string(f))
}

// read ignores the white space and byte order mark that editors add.
func (f SecretFile) read() ([]byte, error) {
	if info, err := os.Stat(string(f)); err == nil && !info.Mode().IsRegular() { // a pipe can be read only once
		return nil, fmt.Errorf("%s is not a regular file", f)
	}
	file, err := os.Open(string(f))
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // only read
	text, err := io.ReadAll(io.LimitReader(file, maxSecret+1))
	if err != nil {
		return nil, err
	}
	secret := bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff")))
	switch {
	case len(secret) < minSecret || len(text) > maxSecret:
		return nil, fmt.Errorf("%s must hold %d to %d random characters, such as those of `openssl rand -hex 32`", f, minSecret, maxSecret)
	case bytes.ContainsRune(secret, 0):
		return nil, fmt.Errorf("%s is not text in ASCII or UTF-8", f)
	}
	return secret, nil
}

// proof shows that one side of a TLS connection knows the secret. It is useless on any other
// connection, so a server in the middle can neither relay nor replay it.
func (f SecretFile) proof(conn *tls.ConnectionState, side string) (string, error) {
	secret, err := f.read()
	if err != nil {
		return "", err
	}
	binding, err := conn.ExportKeyingMaterial("EXPERIMENTAL margay peers", []byte(side), sha256.Size)
	if err != nil {
		return "", err
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write(binding)
	return hex.EncodeToString(mac.Sum(nil)), nil
}

var errOtherSecret = errors.New("the nodes' secret files differ")

func (f SecretFile) verify(conn *tls.ConnectionState, side string, h http.Header) error {
	want, err := f.proof(conn, side)
	if err != nil {
		return err
	}
	if !hmac.Equal([]byte(h.Get(proofHeader)), []byte(want)) {
		return errOtherSecret
	}
	return nil
}

// Proves reports whether a request comes from a node that knows the secret.
func (f SecretFile) Proves(r *http.Request) bool {
	return f != "" && r.TLS != nil && f.verify(r.TLS, asker, r.Header) == nil
}
