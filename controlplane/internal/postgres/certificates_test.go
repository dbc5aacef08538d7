// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/postgrestest"
)

// selfSigned returns a certificate for a name, followed by its key, in PEM.
func selfSigned(name string) string {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	cert := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})) +
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}))
}

// requireCertificate restarts a server with TLS, and with the method cert for every connection.
func requireCertificate(t *testing.T, s *postgrestest.Server, serverPEM, clientPEM string) {
	t.Helper()
	// The server refuses a key that another user owns, so it creates the file itself.
	key := filepath.Join(s.Dir, "server.pem")
	err := s.Execute(t.Context(),
		fmt.Sprintf("COPY (SELECT) TO '%s'", key),
		fmt.Sprintf("ALTER SYSTEM SET ssl_cert_file = '%s'", key),
		fmt.Sprintf("ALTER SYSTEM SET ssl_key_file = '%s'", key),
		fmt.Sprintf("ALTER SYSTEM SET ssl_ca_file = '%s'", writeFile(t, s.Dir, "clients.pem", clientPEM, 0o644)),
		"ALTER SYSTEM SET ssl = on")
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, s.Dir, "server.pem", serverPEM, 0o600)
	// The rig's own queries use no TLS, and go to the database postgres.
	writeFile(t, s.Dir, "data/pg_hba.conf", "hostssl all all 127.0.0.1/32 cert\nhostnossl postgres all 127.0.0.1/32 scram-sha-256\n", 0o600)
	if err := s.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, dir, name, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCertificates(t *testing.T) {
	t.Parallel()
	server, serverPEM, clientPEM := postgrestest.New(t), selfSigned("db.example"), selfSigned("margay")
	if err := server.Execute(t.Context(), "CREATE DATABASE catalog"); err != nil {
		t.Fatal(err)
	}
	requireCertificate(t, server, serverPEM, clientPEM)
	client, root := writeFile(t, t.TempDir(), "client.pem", clientPEM, 0o600), writeFile(t, t.TempDir(), "root.pem", serverPEM, 0o600)
	connect := func(settings string) error {
		url := fmt.Sprintf("user=margay dbname=catalog port=%d sslcert=%s sslkey=%s %s", server.Port, client, client, settings)
		db, err := Open(t.Context(), Source{URL: url})
		if err == nil {
			db.Close()
		}
		return err
	}

	for name, settings := range map[string]string{
		"one host":                 "host=127.0.0.1 sslmode=verify-ca sslrootcert=" + root,
		"TLS as the first choice":  "host=127.0.0.1 sslmode=prefer",
		"TLS as the second choice": "host=127.0.0.1 sslmode=allow",
		"the second host":          "host=" + t.TempDir() + ",127.0.0.1 sslmode=require", // no server has a socket there
	} {
		if err := connect(settings); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}

	for settings, remedy := range map[string]string{
		"host=127.0.0.1 sslmode=verify-ca":                       "give its CA as sslrootcert",
		"host=127.0.0.1 sslmode=verify-full sslrootcert=" + root: "use a name that the server's certificate lists",
		"host=127.0.0.1 sslmode=verify-ca sslrootcert=" + client: "give the server's CA as sslrootcert",
	} {
		if err := connect(settings); err == nil || !strings.Contains(err.Error(), remedy) {
			t.Errorf("%s: %v, want the remedy %q", settings, err, remedy)
		}
	}
}
