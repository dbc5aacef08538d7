// SPDX-License-Identifier: Apache-2.0

// Package s3test gives tests a throwaway S3 server on loopback.
//
// This package is not an API: it changes freely between releases.
package s3test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"margay.dev/internal/ports"
)

// Env is the environment variable with the path of SeaweedFS's program weed.
// tools/seaweedfs.sh sets it.
const Env = "MARGAY_TEST_SEAWEEDFS"

const (
	loopback   = "127.0.0.1"
	startLimit = time.Minute
)

// Server describes a server with one empty bucket.
type Server struct {
	Endpoint, Bucket             string
	AccessKeyID, SecretAccessKey string
}

// Start runs SeaweedFS on loopback until the test ends. It takes about 17 s to start. If
// [Env] is not set, the test is skipped.
func Start(t testing.TB) Server {
	t.Helper()
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the server
	program := os.Getenv(Env)
	if program == "" {
		t.Skip("needs SeaweedFS: run the test through tools/seaweedfs.sh")
	}
	dir, free := t.TempDir(), freePorts(t, 8)
	s := Server{Endpoint: "http://" + net.JoinHostPort(loopback, free[0]), Bucket: "history", AccessKeyID: "margay", SecretAccessKey: "test-secret"}
	// The key is no administrator's, for which the server would create a misspelled bucket.
	identities := fmt.Appendf(nil, `{"identities": [{"name": "margay", "actions": ["Read", "Write", "List"],
		"credentials": [{"accessKey": %q, "secretKey": %q}]}]}`, s.AccessKeyID, s.SecretAccessKey)
	if err := os.WriteFile(filepath.Join(dir, "s3.json"), identities, 0o600); err != nil {
		t.Fatal(err)
	}
	// Without -ip it would listen on the machine's public address.
	cmd := exec.CommandContext(t.Context(), program, "server", "-dir=.", "-ip="+loopback, "-ip.bind="+loopback, "-s3.ip.bind="+loopback,
		"-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=64", "-volume.minFreeSpace=1MiB",
		"-s3", "-s3.config=s3.json", "-s3.iam=false", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock",
		"-s3.port="+free[0], "-filer.port="+free[1], "-master.port="+free[2], "-volume.port="+free[3],
		"-s3.port.grpc="+free[4], "-filer.port.grpc="+free[5], "-master.port.grpc="+free[6], "-volume.port.grpc="+free[7])
	// No setting, key or proxy of the user's applies. One volume for each bucket is enough.
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TMPDIR=" + dir, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1"}
	t.Cleanup(func() { // a killed server leaves these, whatever TMPDIR says
		for i, part := range []string{"s3", "filer", "master", "volume"} {
			_ = os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%s.sock", part, free[4+i]))
		}
	})
	startLogged(t, cmd, filepath.Join(dir, "output"))
	filer := "http://" + net.JoinHostPort(loopback, free[1])
	await(t, http.MethodPost, filer+"/buckets/"+s.Bucket+"/", "")
	// Once it has a volume, a new master accepts no write until it is 15 s old.
	await(t, http.MethodGet, "http://"+net.JoinHostPort(loopback, free[2])+"/dir/assign?collection="+s.Bucket, "")
	await(t, http.MethodPut, filer+"/ready", "ready")
	await(t, http.MethodGet, s.Endpoint+"/healthz", "")
	return s
}

// startLogged starts a command that ends with the test's context, and shows its output if the test fails.
func startLogged(t testing.TB, cmd *exec.Cmd, path string) {
	t.Helper()
	output, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = output.Close() }() // the process has its own descriptor
	cmd.Stdout, cmd.Stderr = output, output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // it was killed
		if text, _ := os.ReadFile(path); t.Failed() {
			t.Logf("the end of the server's output:\n%s", text[max(len(text)-2000, 0):])
		}
	})
}

func freePorts(t testing.TB, n int) (texts []string) {
	t.Helper()
	found, err := ports.Free(n)
	if err != nil {
		t.Fatal(err)
	}
	for _, port := range found {
		texts = append(texts, strconv.Itoa(port))
	}
	return texts
}

// await repeats a request until it succeeds.
func await(t testing.TB, method, url, body string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), startLimit)
	defer cancel()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if response, err := client.Do(request); err == nil {
			_ = response.Body.Close() // only the status matters
			if response.StatusCode < http.StatusMultipleChoices {
				return
			}
		}
	}
	t.Fatalf("%s %s did not succeed within %v", method, url, startLimit)
}
