// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// maxHints bounds the hints in one remedy.
const maxHints = 5

// notFound responds to a path that no route has.
func (a *API) notFound(w http.ResponseWriter, r *http.Request) {
	p := control.NewProblem(code.New(code.NotFound, "no such path: %.200q", r.URL.Path), requestID(r.Context()))
	p.Remedy = "see " + docsPath + " for this server's routes; its probes are /livez and /readyz. "
	if gateways := strings.Join(a.cfg.Gateways, ","); gateways != "" {
		w.Header().Set(control.GatewaysHeader, gateways)
		p.Remedy += "Records and the console are on a gateway: " + gateways
	} else {
		p.Remedy += "Records and the console are on a gateway, which `margay serve` includes and `margay gateway` starts"
	}
	writeProblem(w, p)
}

// foreignNames maps the names that settings have in other systems to those here.
func foreignNames() map[string]string {
	return map[string]string{
		"partitions": "shards", "num_partitions": "shards", "partitions_count": "shards",
		"replication_factor": "replicas", "num_replicas": "replicas",
		"retention": "max_age", "retention_ms": "max_age", "retention_bytes": "max_bytes",
		"cleanup_policy": "keep", "acks": "ack", "duplicate_window": "dedup_window",
		"max_deliver": "max_attempts", "max_retries": "max_attempts", "visibility_timeout": "ack_wait",
	}
}

// validationRemedy returns advice for the faults in a request's body, or "". The advice is not part of
// their messages, which stay the library's texts so that programs can compare them.
func (a *API) validationRemedy(op *huma.Operation, faults []*huma.ErrorDetail) string {
	if op.RequestBody == nil || op.RequestBody.Content[jsonType] == nil {
		return ""
	}
	var hints []string
	for _, fault := range faults {
		location, inBody := strings.CutPrefix(fault.Location, "body.")
		if !inBody || len(hints) == maxHints {
			continue
		}
		names := strings.Split(location, ".")
		parent := a.schemaAt(op.RequestBody.Content[jsonType].Schema, names[:len(names)-1])
		if parent == nil {
			continue
		}
		if hint := hintFor(parent, names[len(names)-1], fault.Value); hint != "" && !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}
	return strings.Join(hints, "; ")
}

// schemaAt follows names such as "settings" and "logs[2]" from s. It returns nil if one is unknown.
func (a *API) schemaAt(s *huma.Schema, names []string) *huma.Schema {
	resolve := func(s *huma.Schema) *huma.Schema {
		if s != nil && s.Ref != "" {
			return a.huma.OpenAPI().Components.Schemas.SchemaFromRef(s.Ref)
		}
		return s
	}
	s = resolve(s)
	for _, name := range names {
		name, _, indexed := strings.Cut(name, "[")
		if s != nil {
			s = resolve(s.Properties[name])
		}
		if s != nil && indexed {
			s = resolve(s.Items)
		}
	}
	return s
}

// hintFor returns advice for a field of parent that was refused, or "". It quotes only names of the
// schema and numbers, because the value may be a secret.
func hintFor(parent *huma.Schema, name string, value any) string {
	field := parent.Properties[name]
	if field == nil {
		return hintForUnknown(parent, name)
	}
	text, isText := value.(string)
	_, isNumber := value.(float64)
	switch {
	case field.Type == huma.TypeInteger && isText && strings.Contains(name, "bytes"):
		if size, err := control.ParseBytes(text); err == nil {
			return fmt.Sprintf("give %s as a number of bytes: %d", name, size)
		}
		return fmt.Sprintf("give %s as a number of bytes", name)
	case field.Type == huma.TypeInteger && isText:
		return fmt.Sprintf("give %s as a number, without quotes", name)
	case field.Type == huma.TypeString && isNumber:
		return fmt.Sprintf(`give %s as a string; a duration needs a unit, as in "30s" or "7d"`, name)
	}
	return ""
}

func hintForUnknown(parent *huma.Schema, name string) string {
	if own := foreignNames()[name]; parent.Properties[own] != nil {
		return fmt.Sprintf("use %s instead of %s", own, name)
	}
	return "use the fields " + strings.Join(slices.Sorted(maps.Keys(parent.Properties)), ", ")
}
