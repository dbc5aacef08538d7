// SPDX-License-Identifier: Apache-2.0

package netdial

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// caseTable is testdata/cases.json, which explains its fields.
type caseTable struct {
	Addresses map[string]netip.Addr
	Cases     map[string][]caseDial
}

type caseDial struct {
	Resolver any // a list of addresses, or a behavior
	AfterMs  int `json:"after_ms"`
	Tried    []string
	Want     string
	AtMs     *int `json:"at_ms"`
}

const caseHost = "minio"

func readCases(t *testing.T) (table caseTable) {
	data, err := os.ReadFile("testdata/cases.json")
	if err == nil {
		err = json.Unmarshal(data, &table)
	}
	if err != nil || len(table.Cases) == 0 {
		t.Fatalf("read the cases: %v", err)
	}
	return table
}

// answer returns a nameserver's response during a dial.
func (table caseTable) answer(d caseDial, q dnsmessage.Question) (dnsmessage.RCode, []dnsmessage.Resource) {
	bare := q.Name.String() == caseHost+"."
	switch {
	case d.Resolver == "failure", d.Resolver == "search_failure" && !bare:
		return dnsmessage.RCodeServerFailure, nil
	case d.Resolver == "not_found", d.Resolver == "search_failure", !bare:
		return dnsmessage.RCodeNameError, nil
	case d.Resolver == "ipv4_failure" && q.Type == dnsmessage.TypeA:
		return dnsmessage.RCodeServerFailure, nil
	case d.Resolver == "ipv4_failure":
		time.Sleep(time.Microsecond) // Go reports the later of the two errors
	}
	var found []dnsmessage.Resource
	names, _ := d.Resolver.([]any)
	for _, name := range names {
		header := dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}
		switch ip := table.Addresses[name.(string)]; {
		case ip.Is4() && q.Type == dnsmessage.TypeA:
			found = append(found, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: ip.As4()}})
		case ip.Is6() && q.Type == dnsmessage.TypeAAAA:
			found = append(found, dnsmessage.Resource{Header: header, Body: &dnsmessage.AAAAResource{AAAA: ip.As16()}})
		}
	}
	return dnsmessage.RCodeSuccess, found
}

// serveQuery responds to one query, in the framing of TCP.
func (table caseTable) serveQuery(d caseDial, conn net.Conn) {
	defer conn.Close()
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	query := make([]byte, size)
	var m dnsmessage.Message
	if _, err := io.ReadFull(conn, query); err != nil || m.Unpack(query) != nil {
		return
	}
	m.Header = dnsmessage.Header{ID: m.ID, Response: true, RecursionAvailable: true}
	m.RCode, m.Answers = table.answer(d, m.Questions[0])
	response, _ := m.Pack()
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
}

// installResolver makes Go's own resolver ask a stand-in. The delay precedes the lookup, so that the timeouts
// in this machine's resolv.conf do not matter.
func (table caseTable) installResolver(d caseDial) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go table.serveQuery(d, server)
		return client, nil
	}}
	processNames.resolve = func(ctx context.Context, host string) ([]netip.Addr, error) {
		if d.Resolver == "silent" {
			<-ctx.Done()
			return nil, &net.DNSError{Name: host, Err: "i/o timeout", IsTimeout: true}
		}
		time.Sleep(time.Duration(d.AfterMs) * time.Millisecond)
		return resolve(ctx, host)
	}
}

// dial returns the result of a dial as the table names it, and the addresses that it has tried.
func (table caseTable) dial(ctx context.Context) (result string, tried []string) {
	names := map[netip.Addr]string{}
	for name, ip := range table.Addresses {
		names[ip] = name
	}
	var mu sync.Mutex
	result, err := Race[string]{Close: func(string) {}, Dial: func(ctx context.Context, ip netip.Addr) (string, error) {
		name := names[ip]
		mu.Lock()
		tried = append(tried, name)
		mu.Unlock()
		select {
		case <-time.After(map[string]time.Duration{"slow": 600 * time.Millisecond, "silent": 10 * time.Second}[name]):
			return name, map[string]error{"closed": syscall.ECONNREFUSED, "silent": syscall.ETIMEDOUT}[name]
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}}.Connect(ctx, caseHost)
	dns, fromResolver := errors.AsType[*net.DNSError](err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		result = "refused"
	case errors.Is(err, syscall.ETIMEDOUT):
		result = "timeout"
	case fromResolver && dns.IsNotFound:
		result = "not_found"
	case fromResolver:
		result = "no_answer"
	case err != nil:
		result = err.Error()
	}
	return result, tried
}

func (table caseTable) run(t *testing.T, dials []caseDial) {
	system := net.DefaultResolver
	defer func() {
		net.DefaultResolver = system
		processNames = names{resolve: resolve}
	}()
	// Package net creates its channels at the first lookup, and they must not belong to a bubble.
	table.installResolver(caseDial{Resolver: "not_found"})
	net.DefaultResolver.LookupHost(t.Context(), caseHost)
	synctest.Test(t, func(t *testing.T) {
		for i, d := range dials {
			table.installResolver(d)
			began := time.Now()
			got, tried := table.dial(t.Context())
			at := int(time.Since(began).Milliseconds())
			if got != d.Want || !slices.Equal(tried, d.Tried) || (d.AtMs != nil && at != *d.AtMs) {
				want, _ := json.Marshal(d)
				t.Errorf("dial %d: got %s at %d ms after trying %q, want %s", i, got, at, tried, want)
			}
			time.Sleep(time.Minute)
			synctest.Wait() // a lookup can outlive its dial, and a sleep orders nothing for the race detector
		}
	})
}

func needsSearchDomain(dials []caseDial) bool {
	return slices.ContainsFunc(dials, func(d caseDial) bool { return d.Resolver == "search_failure" })
}

func TestSharedCases(t *testing.T) {
	table := readCases(t)
	for name, dials := range table.Cases {
		if !needsSearchDomain(dials) {
			t.Run(name, func(t *testing.T) { table.run(t, dials) })
		}
	}
}

// Go takes search domains only from /etc/resolv.conf, so the test starts again with a file of its own.
func TestSharedCasesWithASearchDomain(t *testing.T) {
	const settings = "nameserver 127.0.0.1\nsearch svc.test\n"
	table := readCases(t)
	if current, _ := os.ReadFile("/etc/resolv.conf"); string(current) == settings {
		for name, dials := range table.Cases {
			if needsSearchDomain(dials) {
				t.Run(name, func(t *testing.T) { table.run(t, dials) })
			}
		}
		return
	}
	file := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(file, []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}
	withFile := func(argv ...string) ([]byte, error) {
		wrap := []string{"--map-root-user", "--mount", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`, file}
		return exec.CommandContext(t.Context(), "unshare", append(wrap, argv...)...).CombinedOutput()
	}
	if out, err := withFile("true"); err != nil {
		t.Skipf("the test needs a mount namespace: %v: %s", err, out)
	}
	out, err := withFile(os.Args[0], "-test.v", "-test.run=^"+regexp.QuoteMeta(t.Name())+"$")
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+"/") {
		t.Errorf("%v: %s", err, out)
	}
}
