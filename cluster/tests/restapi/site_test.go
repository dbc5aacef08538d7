// SPDX-License-Identifier: Apache-2.0

package restapi

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestSingleNode(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	s := newSite(t, p.Context(), p.HTTP(), p.Connect)
	s.walkRoutes()
	s.checkMetricsKey()
	s.rotateSigningKeys()
	s.driveGeneratedClient()
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Brokers: 1, ControlPlanes: 2, Store: local.Postgres})
	s := newSite(t, c.Context(), c.Process("b1").HTTP, c.Connect)
	s.cluster = c
	s.walkRoutes()
	s.checkMetricsKey()
	s.rotateSigningKeys()
	s.driveGeneratedClient()
	s.compareInstances()
	s.noticeDeadInstance()
}

func (s *site) noticeDeadInstance() {
	s.cluster.Kill("cp2")
	dead := s.cluster.Process("cp2").HTTP
	var status control.Status
	await.True(s.t, "the status to show a dead instance", func() bool {
		status = control.Status{}
		s.must(json.Unmarshal([]byte(s.send(http.MethodGet, s.url+control.StatusPath, s.context.APIKey, "").body), &status))
		states := map[string]string{}
		for _, in := range status.Instances {
			states[in.URL] = in.State
		}
		return states[s.url] == control.InstanceUp && states[dead] == control.InstanceDown
	})
	if !slices.ContainsFunc(status.Warnings, func(w control.StatusWarning) bool { return w.Name == control.WarningInstanceDown }) {
		s.t.Errorf("the warnings are %+v", status.Warnings)
	}
}

// site is a deployment under test. Its embedded methods act as an operator on the first instance.
type site struct {
	*admin.Client
	t           *testing.T
	context     control.Context
	url, broker string // base URLs
	cluster     *cluster.Cluster
	connect     func(...client.Option) *client.Client
	http        *http.Client

	document   string
	operations map[string]operation // the control plane's, by id
	gateway    []operation          // the gateway's, of which a separate control plane has some
}

type operation struct {
	method, path string

	ID         string          `json:"operationId"`
	Permission string          `json:"x-permission"`
	Body       json.RawMessage `json:"requestBody"`
	Tags       []string        `json:"tags"`
}

func newSite(t *testing.T, c control.Context, broker string, connect func(...client.Option) *client.Client) *site {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.CA))
	s := &site{t: t, context: c, broker: broker, connect: connect, operations: map[string]operation{}}
	s.http = &http.Client{Timeout: await.Patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	t.Cleanup(s.http.CloseIdleConnections)
	s.url, _, _ = strings.Cut(c.HTTP, ",")
	s.Client = s.admin(s.url)
	s.document = s.send(http.MethodGet, s.url+"/openapi.json", "", "").body
	var doc struct {
		Paths map[string]map[string]operation
	}
	s.must(json.Unmarshal([]byte(s.document), &doc))
	for path, methods := range doc.Paths {
		for method, op := range methods {
			op.method, op.path = strings.ToUpper(method), path
			switch strings.Join(op.Tags, ",") {
			case "records", "values", "messages", "schedules":
				s.gateway = append(s.gateway, op)
			default:
				s.operations[op.ID] = op
			}
		}
	}
	return s
}

func (s *site) admin(url string) *admin.Client {
	c, err := admin.New(admin.Config{HTTP: url, CA: []byte(s.context.CA), APIKey: s.context.APIKey, Timeout: await.Patience})
	s.must(err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// retry repeats a request while it is refused for now, as it is if the database stalls.
func retry[T any](s *site, request func() (T, error)) (v T) {
	s.t.Helper()
	var err error
	await.True(s.t, "a definite response", func() bool {
		v, err = request()
		return err == nil || code.From(err).Class != code.ClassRefused
	})
	s.must(err)
	return v
}

// key creates an API key, and its tenant if necessary.
func (s *site) key(tenant, name, grant string) string {
	g, err := token.ParseGrant(grant)
	s.must(err)
	retry(s, func() (control.Scope, error) { return s.Tenants().Create(s.t.Context(), admin.ScopeSpec{Name: tenant}) })
	return retry(s, func() (control.APIKey, error) {
		return s.Keys(tenant).Create(s.t.Context(), admin.APIKeySpec{Name: name, Grants: []admin.Grant{g}})
	}).Secret
}

func (s *site) revoke(tenant, name string) {
	retry(s, func() (any, error) { return nil, s.Keys(tenant).Delete(s.t.Context(), name, 0) })
}

func (s *site) login(url, apiKey string) response {
	return s.send(http.MethodPost, url+"/v1/token", "", `{"api_key":"`+apiKey+`"}`)
}

func (s *site) token(apiKey string) string {
	s.t.Helper()
	var out control.TokenResponse
	r := s.login(s.url, apiKey)
	if json.Unmarshal([]byte(r.body), &out); out.Token == "" {
		s.t.Fatalf("login: %+v", r)
	}
	return out.Token
}

type response struct {
	status          int
	mediaType, body string
}

// directID is the request id of everything that send sends.
const directID = "direct"

// send makes a request, and repeats it while the server is unavailable.
func (s *site) send(method, url, bearer, body string, headers ...string) (r response) {
	s.t.Helper()
	await.True(s.t, url, func() bool {
		r = s.sendOnce(method, url, bearer, body, headers...)
		return r.status != http.StatusServiceUnavailable
	})
	return r
}

func (s *site) sendOnce(method, url, bearer, body string, headers ...string) response {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader(body))
	s.must(err)
	req.Header.Set("X-Request-Id", directID)
	if bearer != "" {
		req.Header.Set("Authorization", "Bearer "+bearer)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := s.http.Do(req)
	s.must(err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	s.must(err)
	return response{res.StatusCode, res.Header.Get("Content-Type"), string(b)}
}

func (s *site) expectProblem(what string, status int, r response) {
	s.t.Helper()
	if r.status != status || r.mediaType != control.ProblemType {
		s.t.Errorf("%s: got %d %.300s, want a problem document with status %d", what, r.status, r.body, status)
	}
}
