// SPDX-License-Identifier: Apache-2.0

package role

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/node/internal/server"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// ensureKey replaces the key of the node's context if that is missing or revoked.
func (j *Joined) ensureKey(ctx context.Context) error {
	// The name is this directory's own, so that replacing a wiped node revokes no key that is in use.
	key, err := j.instance.info.EnsureKey(ctx, fmt.Sprintf("local-%.8s", j.dir.ID()), *j.key.Load())
	if err == nil {
		j.key.Store(&key)
	}
	return err
}

// authorities returns the cluster's CA, and the operator's if there is one.
func (j *Joined) authorities() []byte {
	if own := j.node.OperatorCert; own != nil {
		return slices.Concat(own.CA, j.Cert.CA())
	}
	return j.Cert.CA()
}

// clientContext lists this node first, and then the others.
func (j *Joined) clientContext() control.Context {
	n := j.node
	view := j.view.Load()
	c := control.Context{
		Name:      "local",
		Addresses: []string{n.Address},
		HTTP:      n.URL(),
		APIKey:    *j.key.Load(),
		Tenant:    control.DefaultTenant,
		Namespace: control.DefaultNamespace,
	}
	for _, address := range view.brokers {
		if address != n.Address {
			c.Addresses = append(c.Addresses, address)
		}
	}
	// A context that relies on the system's roots cannot verify the instances' own certificates.
	if n.OperatorCert == nil || n.OperatorCert.CA != nil {
		c.CA = string(j.authorities())
		c.HTTP = strings.Join(j.contextURLs(view.instances), ",")
	}
	return c
}

// contextURLs returns only URLs at which a client can verify the server, because users copy a context
// to other machines. There, any program may own the plain HTTP port.
func (j *Joined) contextURLs(instances []string) (urls []string) {
	if !j.node.PlainHTTP() {
		urls = append(urls, j.node.URL())
	}
	for _, address := range j.ownFirst(instances) {
		urls = append(urls, "https://"+address)
	}
	// Behind NAT, the node's own host may be unable to reach the advertised address.
	if !slices.Contains(instances, j.local) {
		urls = append(urls, "https://"+j.local)
	}
	return urls
}

// ownFirst moves this node's instance to the front, so that its clients use its gateway.
func (j *Joined) ownFirst(instances []string) []string {
	at := slices.Index(instances, j.address)
	if at < 0 {
		return instances
	}
	return slices.Concat(instances[at:], instances[:at])
}

// Describe adds the node's name, its context and its issuer of tokens.
func (j *Joined) Describe(info *server.Info) {
	info.Context = j.clientContext()
	info.Member = j.Name
	info.Issue = func(subject, tenant string, grants []token.Grant, life time.Duration) (string, error) {
		select {
		case <-j.instance.ready:
			return j.instance.info.Issue(subject, tenant, grants, life)
		default:
			return "", j.instance.errNoCatalog()
		}
	}
}

// AdminKey returns the API key of the node's context.
func (j *Joined) AdminKey() (string, error) { return *j.key.Load(), nil }
