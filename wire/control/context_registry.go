// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"
)

// registryLine starts the line of a context file that holds its [SchemaRegistry], as JSON. The line is a
// YAML comment, because clients refuse a context with an unknown field or a second document.
const registryLine = "#margay schema_registry:"

// SchemaRegistry locates a schema registry that has Confluent's REST API. Printing it hides its URL.
type SchemaRegistry struct {
	// URL lists base URLs, with commas between them. Those of an external registry may have a user
	// and a password.
	URL string `json:"url"`
	// Builtin marks the cluster's own registry, which has the cluster's CA and gets the caller's
	// credential. Any other registry never gets that.
	Builtin bool `json:"builtin,omitempty"`
	// CA holds the PEM certificates of an external registry. If it is empty, the system's roots apply.
	CA string `json:"ca,omitempty"`
	// Chosen marks a registry that a user has named. A node keeps such a one when it rewrites its contexts.
	Chosen bool `json:"chosen,omitempty"`
}

func (r SchemaRegistry) String() string {
	return fmt.Sprintf("schema registry (built in: %v)", r.Builtin)
}

// GoString hides the URL from the %#v verb.
func (r SchemaRegistry) GoString() string { return r.String() }

// Text returns the context as a file, including its secrets.
func (c *Context) Text() ([]byte, error) {
	text, err := yaml.Marshal(c)
	if err != nil || c.SchemaRegistry == nil {
		return text, err
	}
	registry, err := json.Marshal(c.SchemaRegistry)
	return fmt.Appendf(text, "%s %s\n", registryLine, registry), err
}

// parseRegistry sets c.SchemaRegistry if the text of a context file has one. Its errors quote no value.
func (c *Context) parseRegistry(text []byte) error {
	for line := range bytes.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		value, found := bytes.CutPrefix(bytes.TrimSpace(line), []byte(registryLine))
		if !found {
			continue
		}
		if c.SchemaRegistry != nil {
			return errors.New("schema_registry is repeated")
		}
		c.SchemaRegistry = &SchemaRegistry{}
		// Unknown fields pass, so that a later release can add some.
		if json.Unmarshal(value, c.SchemaRegistry) != nil || c.SchemaRegistry.URL == "" {
			return errors.New(`schema_registry: want a JSON object on one line, such as {"url": "https://HOST:8081"}`)
		}
	}
	return nil
}
