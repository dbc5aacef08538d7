// SPDX-License-Identifier: Apache-2.0

package api

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestUnknownPathLeadsToTheRoutesAndTheGateway(t *testing.T) {
	l := newLab(t)
	for _, path := range []string{"/", "/healthz", base + "/orders/records"} {
		remedy := l.do("GET", path, l.owner, "").problem(http.StatusNotFound, "not_found").Remedy
		if !strings.Contains(remedy, "/docs") || !strings.Contains(remedy, "/readyz") || !strings.Contains(remedy, "margay gateway") {
			t.Errorf("%s: the remedy is %q", path, remedy)
		}
	}
	l.api.cfg.Gateways = []string{"https://web:7424"}
	if remedy := l.do("GET", "/", "", "").problem(http.StatusNotFound, "not_found").Remedy; !strings.Contains(remedy, "https://web:7424") {
		t.Errorf("with a gateway, the remedy is %q", remedy)
	}
}

func TestInvalidBodyGetsAHint(t *testing.T) {
	l := newLab(t)
	for field, want := range map[string]string{
		`"partitions":3`:         "use shards instead of partitions",
		`"replication_factor":3`: "use replicas instead",
		`"max_bytes":"10GiB"`:    "max_bytes as a number of bytes: 10737418240",
		`"shards":"3"`:           "without quotes",
		`"max_age":3600`:         `"7d"`,
		`"maxage":"1h"`:          "max_age, max_bytes",
	} {
		p := l.do("POST", base, l.owner, `{"name":"s",`+field+`}`).problem(http.StatusUnprocessableEntity, "bad_request")
		if !strings.Contains(p.Remedy, want) {
			t.Errorf("%s: the remedy is %q, want %q", field, p.Remedy, want)
		}
	}
	// Programs may compare this text.
	p := l.do("POST", base, l.owner, `{"name":"s","partitions":3}`).problem(http.StatusUnprocessableEntity, "bad_request")
	if p.Errors[0].Message != "unexpected property" {
		t.Errorf("the errors are %+v", p.Errors)
	}
}

func TestDocumentSuitsGenerators(t *testing.T) {
	type schema struct {
		AdditionalProperties any
		Properties           map[string]struct {
			Type, Default any
			Enum          []string
		}
	}
	var doc struct {
		Servers []struct{ URL string }
		Paths   map[string]map[string]struct {
			RequestBody struct{ Content map[string]any }
		}
		Components struct{ Schemas map[string]schema }
	}
	l := newLab(t)
	l.do("GET", OpenAPIPath, "", "").decode(http.StatusOK, &doc)
	schemas := doc.Components.Schemas
	for what, holds := range map[string]bool{
		"it names its server":           len(doc.Servers) == 1,
		"a response may gain fields":    schemas["Stream"].AdditionalProperties == nil,
		"so may its parts":              schemas["Problem"].AdditionalProperties == nil,
		"a request has no other fields": schemas["StreamSpec"].AdditionalProperties != nil,
		"a listing is never null":       schemas["StreamList"].Properties["items"].Type == "array",
		"an optional list is not null":  schemas["ProblemDocument"].Properties["errors"].Type == "array",
		"a setting lists its values":    slices.Contains(schemas["QueueSpec"].Properties["fsync"].Enum, "interval"),
		"a merge patch is described":    doc.Paths[namespacePath+"/streams/{name}"]["patch"].RequestBody.Content[mergePatchType] != nil,
		"only a merge patch has null":   schemas["StreamPatch"].Properties["ttl"].Type == "string" && schemas["StreamPatchOrNull"].Properties["ttl"].Type != "string",
	} {
		if !holds {
			t.Errorf("the document breaks the rule that %s", what)
		}
	}
	for name, s := range schemas {
		for field, property := range s.Properties {
			if property.Default != nil {
				t.Errorf("%s.%s has a default, which generators take for a required field", name, field)
			}
		}
	}
	// The server's own check still refuses a value, with its own words.
	p := l.do("POST", base, l.owner, `{"name":"s","fsync":"often"}`).problem(http.StatusUnprocessableEntity, "bad_request")
	if p.Detail == "validation failed" {
		t.Errorf("the library has refused it: %+v", p)
	}
}
