// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"margay.dev/wire/yamltext"
)

// maxContextFile bounds a context file, in bytes; a real one has a few kilobytes.
const maxContextFile = 1 << 20

// Context holds the addresses and credentials that a client needs to connect to a cluster. Its file
// should be readable only by its owner. Printing a Context hides the API key.
type Context struct {
	Name      string   `yaml:"name"`
	Addresses []string `yaml:"addresses"`         // addresses of brokers, host:port
	HTTP      string   `yaml:"http,omitempty"`    // base URL of the control plane
	CA        string   `yaml:"ca,omitempty"`      // PEM certificates that servers are checked against
	APIKey    string   `yaml:"api_key,omitempty"` // the secret
	Tenant    string   `yaml:"tenant,omitempty"`
	Namespace string   `yaml:"namespace,omitempty"`

	// SchemaRegistry is nil if the context names none. Only [Context.Text] and [SaveContext] write it.
	SchemaRegistry *SchemaRegistry `yaml:"-"`
}

// String shows the context without its secret.
func (c Context) String() string {
	key := "none"
	if c.APIKey != "" {
		key = "set"
	}
	return fmt.Sprintf("context %q: brokers %s, http %s, tenant %q, namespace %q, api key %s",
		c.Name, strings.Join(c.Addresses, " "), c.HTTP, c.Tenant, c.Namespace, key)
}

// GoString hides the secret from the %#v verb.
func (c Context) GoString() string { return c.String() }

// Client returns the REST client configuration for the context.
func (c *Context) Client() ClientConfig {
	return ClientConfig{Address: c.ControlPlanes(), CA: []byte(c.CA), APIKey: c.APIKey}
}

// ControlPlanes returns the URLs in HTTP that may receive the API key, with commas between them. If
// some use TLS, it omits those that are plain HTTP on loopback. The context may have been copied from
// a node, and on this machine any program could own that port.
func (c *Context) ControlPlanes() string {
	if !strings.Contains(c.HTTP, "https://") {
		return c.HTTP
	}
	return strings.Join(slices.DeleteFunc(strings.Split(c.HTTP, ","), func(address string) bool {
		u, err := url.Parse(strings.TrimSpace(address))
		return err == nil && u.Scheme == "http" && isLoopback(u.Hostname())
	}), ",")
}

// ConfigDir returns the directory that holds a user's contexts: $XDG_CONFIG_HOME/margay, or
// $HOME/.config/margay on Linux and macOS and %AppData%\margay on Windows. Relative paths are
// ignored, as the XDG specification requires. Pass [os.Getenv] for the process's environment.
func ConfigDir(getenv func(string) string) (string, error) {
	if base := getenv("XDG_CONFIG_HOME"); filepath.IsAbs(base) {
		return filepath.Join(base, "margay"), nil
	}
	if base := getenv("AppData"); runtime.GOOS == "windows" && filepath.IsAbs(base) {
		return filepath.Join(base, "margay"), nil
	}
	if home := getenv("HOME"); filepath.IsAbs(home) {
		return filepath.Join(home, ".config", "margay"), nil
	}
	return "", errors.New("neither XDG_CONFIG_HOME nor HOME is an absolute path")
}

// LoadContext reads a context file. A missing tenant or namespace gets its default.
func LoadContext(path string) (*Context, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read context: %w", err)
	}
	defer func() { _ = f.Close() }() // only read
	return ReadContext(f, path)
}

// ReadContext is like [LoadContext], but reads from r. Errors name r as path.
func ReadContext(r io.Reader, path string) (*Context, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxContextFile+1))
	if err != nil {
		return nil, fmt.Errorf("read context %s: %w", path, err)
	}
	if len(b) > maxContextFile {
		return nil, fmt.Errorf("read context %s: larger than %d bytes", path, maxContextFile)
	}
	c := &Context{}
	if err := c.parse(b); err != nil {
		// The error may quote the input, which may include the API key.
		return nil, fmt.Errorf("read context %s: %s", path, maskSecret(err.Error()))
	}
	if len(c.Addresses) == 0 && c.HTTP == "" {
		return nil, fmt.Errorf("read context %s: the file must set addresses or http", path)
	}
	if c.Tenant == "" {
		c.Tenant = DefaultTenant
	}
	if c.Namespace == "" {
		c.Namespace = DefaultNamespace
	}
	return c, nil
}

// parse reads a context file into c.
func (c *Context) parse(file []byte) error {
	text, err := yamltext.Decode(file)
	if err != nil {
		return err
	}
	text = yamltext.Normalize(text)
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		return err
	}
	if len(doc.Content) == 0 {
		return errors.New("the file is empty")
	}
	root := doc.Content[0]
	budget := yamltext.Budget{Nodes: maxContextFile, Bytes: 2 * maxContextFile}
	if err := budget.Spend(root); err != nil {
		return err
	}
	if err := yamltext.CheckKeys(root); err != nil {
		return err
	}
	if root.Kind != yaml.MappingNode {
		return fmt.Errorf(`line %d: want fields of the form "key: value"`, root.Line)
	}
	var values map[string]yaml.Node
	if err := root.Decode(&values); err != nil {
		return err
	}
	fields := map[string]any{
		"name": &c.Name, "addresses": &c.Addresses, "http": &c.HTTP, "ca": &c.CA, "api_key": &c.APIKey,
		"tenant": &c.Tenant, "namespace": &c.Namespace,
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		switch value := values[key]; {
		case fields[key] == nil:
			return fmt.Errorf("line %d: unknown field %.100q: want one of %s", value.Line, key, strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		case value.Decode(fields[key]) == nil:
		case key == "addresses":
			return fmt.Errorf("line %d: addresses: want a list such as [HOST:PORT, HOST:PORT], not %.60q", value.Line, value.Value)
		default:
			return fmt.Errorf("line %d: %s: want a single value", value.Line, key)
		}
	}
	return c.parseRegistry(text)
}

// maskSecret truncates a message at the start of an API key.
func maskSecret(msg string) string {
	if before, _, ok := strings.Cut(msg, APIKeyPrefix); ok {
		return before + APIKeyPrefix + "..."
	}
	return msg
}

// SaveContext atomically writes a context file that only its owner can read.
func SaveContext(path string, c *Context) error {
	b, err := c.Text()
	if err != nil {
		return fmt.Errorf("write context %s: %w", path, err)
	}
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("write context: %w", err)
	}
	if err := writeFileAtomic(dir, path, b); err != nil {
		return fmt.Errorf("write context %s: %w", path, err)
	}
	return nil
}

func writeFileAtomic(dir, path string, b []byte) (err error) {
	f, err := os.CreateTemp(dir, "."+filepath.Base(path)+".*") // created with mode 0600
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	if err = os.Rename(f.Name(), path); err != nil {
		return err
	}
	// Flushing the directory is best effort: some file systems do not support it.
	if d, oerr := os.Open(dir); oerr == nil {
		_ = d.Sync()
		_ = d.Close()
	}
	return nil
}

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
