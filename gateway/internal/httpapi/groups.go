// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
)

// The control plane serves consumer groups and their dead letters below /logs/NAME. The gateway serves
// them below /queues/NAME as well, where messages are received.

const (
	// kindAt is the index of "queues" in the split /v1/tenants/T/namespaces/N/queues/Q/groups.
	kindAt = 6
	// aliasPrefix keeps the operation ids of the two paths apart.
	aliasPrefix = "queue-"
)

func isQueueGroupPath(path string) bool { return isGroupPath(path, "queues") }

// isForwardedSettings reports whether a request for a group's settings is the control plane's. The
// gateway has a route with the same path, but serves only PATCH and its preflight.
func isForwardedSettings(method, path string) bool {
	if method == http.MethodPatch || method == http.MethodOptions {
		return false
	}
	return strings.HasSuffix(path, "/settings") && isQueueGroupPath(path)
}

func isGroupPath(path, kind string) bool {
	parts := strings.SplitN(path, "/", kindAt+4)
	return len(parts) > kindAt+2 && strings.HasPrefix(path, "/v1/tenants/") && parts[kindAt-2] == "namespaces" &&
		parts[kindAt] == kind && parts[kindAt+2] == "groups"
}

// withKind replaces the kind in a group's path.
func withKind(path, kind string) string {
	parts := strings.SplitN(path, "/", kindAt+2)
	parts[kindAt] = kind
	return strings.Join(parts, "/")
}

// belowLogs returns a copy of a request for a queue's group, with the control plane's path.
func belowLogs(r *http.Request) *http.Request {
	u := *r.URL
	// The escaped path is rewritten, because an escaped slash would shift the parts of the other.
	escaped := withKind(u.EscapedPath(), "logs")
	u.Path, _ = url.PathUnescape(escaped) // EscapedPath is always valid
	u.RawPath = escaped
	r = r.WithContext(r.Context())
	r.URL = &u
	return r
}

// withQueueGroupPaths adds the paths below /queues to the control plane's OpenAPI document.
func withQueueGroupPaths(document []byte) ([]byte, error) {
	type paths map[string]map[string]map[string]any // by path, method and field
	var source struct {
		Paths paths `json:"paths"`
	}
	if err := json.Unmarshal(document, &source); err != nil {
		return nil, err
	}
	aliases := paths{}
	for path, methods := range source.Paths {
		if !isGroupPath(path, "logs") {
			continue
		}
		for _, op := range methods {
			id, _ := op["operationId"].(string)
			op["operationId"] = aliasPrefix + id
		}
		aliases[withKind(path, "queues")] = methods
	}
	source.Paths = aliases
	added, err := json.Marshal(source)
	if err != nil {
		return nil, err
	}
	return merge(document, added)
}
