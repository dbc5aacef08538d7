// SPDX-License-Identifier: Apache-2.0

package local

import (
	"os"
	"path/filepath"

	"margay.dev/wire/control"
)

// trust is the cluster's CAs in PEM, newest first, and a client that trusts them.
type trust struct {
	ca     string
	client *control.Client
}

// trustCA gives the cluster's client and context file a list of CAs.
func (c *Cluster) trustCA(ca string) error {
	cc := c.Context()
	cc.CA = ca
	client, err := control.NewClient(cc.Client())
	if err != nil {
		return err
	}
	if old := c.trust.Swap(&trust{ca, client}); old != nil {
		old.client.Close() // a caller that has kept it can still use it
	}
	return control.SaveContext(c.ContextFile(), &cc)
}

// followRotation adopts a newer CA from the processes' files. The cluster's client may have been idle
// throughout a rotation, and then cannot learn the CA from a server.
func (c *Cluster) followRotation() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	current := c.trust.Load()
	if current == nil {
		return nil
	}
	newest := current.ca
	for _, ca := range c.storedCAs() {
		if generationOf(ca) > generationOf(newest) {
			newest = ca
		}
	}
	if newest == current.ca {
		return nil
	}
	return c.trustCA(newest)
}

// storedCAs returns the lists of CAs in the cluster's directory. A new or wiped node has none.
func (c *Cluster) storedCAs() (all []string) {
	if text, err := os.ReadFile(filepath.Join(c.Certs(), "ca.crt")); err == nil {
		return []string{string(text)}
	}
	for _, b := range c.brokers() {
		if cc, err := control.LoadContext(filepath.Join(b.data, "context.yaml")); err == nil {
			all = append(all, cc.CA)
		}
	}
	return all
}

// generationOf returns the generation of the newest CA in PEM text.
func generationOf(pem string) (generation int) {
	for _, ca := range control.ParseCAs([]byte(pem)) {
		generation = max(generation, control.CAGeneration(ca))
	}
	return generation
}
