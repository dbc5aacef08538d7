// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"embed"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"
)

//go:embed page
var assets embed.FS

// site serves the live page. It forwards /api/ to the gateway with the dashboard's API key, so the
// browser holds no credential. A real service would sign its users in first.
type site struct {
	url       string
	server    *http.Server
	transport *http.Transport
}

func serve(l net.Listener, gateway, apiKey string) (*site, error) {
	namespace, err := url.Parse(gateway + "/v1/tenants/default/namespaces/default")
	if err != nil {
		return nil, err
	}
	page, err := fs.Sub(assets, "page")
	if err != nil {
		return nil, err
	}
	s := &site{url: "http://" + l.Addr().String(), transport: &http.Transport{}}
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServerFS(page))
	mux.Handle("/api/", http.StripPrefix("/api", &httputil.ReverseProxy{
		Transport: s.transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(namespace)
			r.Out.Host = r.In.Host // the gateway compares a WebSocket's origin with it
			r.Out.Header.Set("Authorization", "Bearer "+apiKey)
		},
	}))
	s.server = &http.Server{Handler: sameOrigin(mux), ReadHeaderTimeout: 30 * time.Second}
	go func() { _ = s.server.Serve(l) }() // returns on close; the audit notices any other failure
	return s, nil
}

// sameOrigin keeps other web sites from using the dashboard's key through the user's browser.
func sameOrigin(next http.Handler) http.Handler {
	next = http.NewCrossOriginProtection().Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := (&url.URL{Host: r.Host}).Hostname(); host != "127.0.0.1" && host != "localhost" {
			http.Error(w, "open this page at 127.0.0.1 or localhost", http.StatusForbidden)
			return
		}
		w.Header().Set("Content-Security-Policy", "default-src 'self'; img-src data:; frame-ancestors 'none'")
		next.ServeHTTP(w, r)
	})
}

func (s *site) close() {
	_ = s.server.Close() // nothing is left to serve
	s.transport.CloseIdleConnections()
}

// readLogs returns the contents of the devices' logs, by the same routes and credential as the page.
func (s *site) readLogs(ctx context.Context) (map[string][]item, error) {
	logs := map[string][]item{}
	for name, route := range map[string]string{
		telemetry: "/streams/telemetry/records",
		commands:  "/streams/commands/records",
		registry:  "/caches/registry/keys",
	} {
		query := url.Values{"limit": {"1000"}}
		for {
			page, err := s.get(ctx, route+"?"+query.Encode())
			if err != nil {
				return nil, fmt.Errorf("read %s: %w", name, err)
			}
			logs[name] = append(logs[name], page.Items...)
			if page.More {
				query.Set("from", page.Position)
			} else if page.Next != "" {
				query.Set("cursor", page.Next)
			} else {
				break
			}
		}
	}
	return logs, nil
}

// listing is a page of a stream (More, Position) or of a cache (Next).
type listing struct {
	Items          []item
	More           bool
	Position, Next string
}

func (s *site) get(ctx context.Context, path string) (page listing, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/api"+path, nil)
	if err != nil {
		return page, err
	}
	resp, err := (&http.Client{Transport: s.transport, Timeout: timeout}).Do(req)
	if err != nil {
		return page, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		problem, _ := io.ReadAll(io.LimitReader(resp.Body, 1024))
		return page, fmt.Errorf("%s: %s", resp.Status, problem)
	}
	err = json.NewDecoder(resp.Body).Decode(&page)
	return page, err
}
