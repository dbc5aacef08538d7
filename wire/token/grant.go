// SPDX-License-Identifier: Apache-2.0

package token

import (
	"fmt"
	"slices"
	"strings"

	"margay.dev/wire/topic"
)

// Action is what a grant lets its holder do to a resource.
type Action string

// The actions. Any matches every action, including those that a later release adds.
const (
	Publish   Action = "publish"   // append to a stream
	Subscribe Action = "subscribe" // read a stream
	Consume   Action = "consume"   // claim and settle queue messages
	Read      Action = "read"      // read a cache
	Write     Action = "write"     // change a cache
	Manage    Action = "manage"    // create, change, delete and list through the control plane
	Admin     Action = "admin"     // manage a tenant's namespaces, roles and keys
	Metrics   Action = "metrics"   // scrape /metrics
	Backup    Action = "backup"    // read the catalog and every log, for a backup or a standby
	Any       Action = "*"
)

// AllResources is the pattern that matches every resource of every tenant.
const AllResources = "*"

// SystemTenant owns the logs in which Margay keeps its own state. It is not a valid name, so no role
// or key can name it, and no wildcard matches it. Only tokens that a server issues to itself reach
// those logs.
const SystemTenant = "_system"

// Grant allows actions on the resources that match a pattern. The pattern is
// "tenant/namespace/name", where each level may be "*", or "*" alone for everything. The name may
// also be a prefix, such as "shop-*"; see [Names]. A pattern of any other form matches nothing, so a
// grant from a later release is never widened by being misread.
//
// If Keys is not empty, the grant covers only records whose key matches one of those topic
// patterns. Such a grant allows only [Publish], [Subscribe] and [Consume]; see [Claims.ConsumeLimits].
type Grant struct {
	Actions  []Action `json:"actions" doc:"publish, subscribe, consume, read, write, manage, admin, metrics, backup or *" example:"[\"publish\"]"`
	Resource string   `json:"resource" doc:"[[tenant/]namespace/]name, where any level may be *, and the name may be a prefix such as shop-*. A lone * is the whole tenant" example:"prod/orders"`
	Keys     []string `json:"keys,omitempty" doc:"Topic patterns that limit publish, subscribe and consume; {id} is the caller's name"`
	// Except excludes topic patterns from Keys. It is valid only in a grant of [Publish].
	Except []string `json:"except,omitempty" doc:"Topic patterns excluded from keys; only for publish"`
	// KafkaName is only for display. It is the real name of the Kafka topic that Resource names.
	KafkaName string `json:"kafka_name,omitempty" doc:"Set by the server if the resource was given as a Kafka topic's name that is stored under another"`
}

// FullGrant returns a grant of every action on every resource. The owner's key that `margay serve`
// creates has it.
func FullGrant() Grant { return Grant{Actions: []Action{Any}, Resource: AllResources} }

func (g *Grant) has(a Action) bool {
	if (len(g.Keys) > 0 && !supportsKeys(a)) || (len(g.Except) > 0 && a != Publish) {
		return false
	}
	for _, have := range g.Actions {
		if have == Any || have == a {
			return true
		}
	}
	return false
}

// supportsKeys reports whether every check of an action observes a limit by key. [Consume] must stay out:
// most of its uses, such as reading dead letters, would ignore the limit.
func supportsKeys(a Action) bool { return a == Publish || a == Subscribe }

// matchesKey reports whether the grant covers records with the key. A nil key means no key.
func (g *Grant) matchesKey(key []byte) bool {
	if len(g.Keys) == 0 {
		return true
	}
	for _, p := range g.Except {
		if topic.Match(p, key) {
			return false
		}
	}
	for _, p := range g.Keys {
		if key != nil && topic.Match(p, key) {
			return true
		}
	}
	return false
}

func (g *Grant) allows(a Action, resource string, names Names) bool {
	return g.has(a) && matches(g.Resource, resource, names)
}

// reaches reports whether the grant allows the action on any name in a namespace. It tests the name
// from its own pattern.
func (g *Grant) reaches(a Action, tenant, namespace string) bool {
	name := "*"
	if i := strings.LastIndexByte(g.Resource, '/'); i >= 0 {
		name = g.Resource[i+1:]
	}
	return g.has(a) && matches(g.Resource, tenant+"/"+namespace+"/"+name, nil)
}

// Validate returns an error if the grant cannot be put in a token.
func (g *Grant) Validate() error {
	if len(g.Actions) == 0 {
		return fmt.Errorf("grant on %q: at least one action is required", g.Resource)
	}
	for _, a := range g.Actions {
		switch a {
		case Publish, Subscribe, Consume, Read, Write, Manage, Admin, Metrics, Backup, Any:
		default:
			return fmt.Errorf("grant on %q: unknown action %q", g.Resource, a)
		}
	}
	if err := g.checkKeys(); err != nil {
		return err
	}
	if g.Resource == AllResources {
		return nil
	}
	levels := strings.Split(g.Resource, "/")
	if len(levels) != 3 {
		return fmt.Errorf("grant on %q: the resource must be tenant/namespace/name or *", g.Resource)
	}
	for i, l := range levels {
		if i == 2 && isPrefix(l) && l != "**" {
			l = l[:len(l)-1]
		}
		if l == "" || (l != "*" && strings.ContainsAny(l, "*{}#+")) {
			return fmt.Errorf("grant on %q: path element %q must be a valid name or *", g.Resource, l)
		}
	}
	return nil
}

func (g *Grant) checkKeys() error {
	if len(g.Except) > 0 && (len(g.Keys) == 0 || !slices.Equal(g.Actions, []Action{Publish})) {
		return fmt.Errorf("grant on %q: exceptions need key patterns and the single action %q", g.Resource, Publish)
	}
	for _, p := range slices.Concat(g.Keys, g.Except) {
		if err := topic.Validate(p); err != nil {
			return fmt.Errorf("grant on %q: key %w", g.Resource, err)
		}
	}
	if len(g.Keys) == 0 {
		return nil
	}
	for _, a := range g.Actions {
		if !supportsKeys(a) && a != Consume {
			return fmt.Errorf("grant on %q: key restrictions apply only to %q, %q and %q, not to %q", g.Resource, Publish, Subscribe, Consume, a)
		}
	}
	return nil
}

// matches reports whether a resource matches a pattern. It runs for each publish and must not
// allocate. A resource must have three non-empty levels. Any other matches nothing, so a caller's
// mistake denies access.
func matches(pattern, resource string, names Names) bool {
	if pattern == AllResources {
		pattern = "*/*/*"
	}
	rest := resource
	// The permissions of operators and administrators are resources in namespaces that begin with "_".
	// A grant on some logs of every namespace, such as "*/*/node" or "*/*/n*", must not include them.
	reserved := false
	for level := range 3 {
		r, restResource, moreResource := strings.Cut(rest, "/")
		p, restPattern, morePattern := strings.Cut(pattern, "/")
		last := level == 2
		if r == "" || moreResource == last || morePattern == last {
			return false
		}
		switch {
		case p == "*":
			if r == SystemTenant {
				return false
			}
			reserved = level == 1 && r[0] == '_'
		case last && reserved:
			return false
		case p != r:
			return last && matchesPrefix(p, resource, names)
		}
		rest, pattern = restResource, restPattern
	}
	return true
}
