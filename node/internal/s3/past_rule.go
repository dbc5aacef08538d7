// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"margay.dev/storage/vfs"
)

// This file remembers that a rule has applied to the store's objects. SeaweedFS gives each object a lifetime when
// it gets a rule, keeps that after the rule is removed, and shows it in no response. Only the operator can
// know that the objects are safe.

const maxPastRuleBytes = 16 << 10

// pastRule is a deleting rule that the bucket has had. It is stored as JSON.
type pastRule struct {
	Endpoint string `json:"endpoint"`
	Store    string `json:"store"` // the store's URL
	Rule     string `json:"rule"`  // the rule's id, which may be empty
}

// ruleMemory holds the first deleting rule that was seen.
type ruleMemory struct {
	fsys vfs.FS // nil if the rule is kept only in memory
	file string

	// claimed is set once the owner has been read. Before that, the store has no object that a rule could harm.
	claimed atomic.Bool
	rule    atomic.Pointer[pastRule] // nil if there was none
	saved   atomic.Bool              // the file has the rule, or a caller is writing it
}

// RememberRulesIn makes [Store.PastRuleWarning] outlast the process, by means of a file. With [IgnoreLifecycle],
// the operator vouches for the objects, so it deletes the file. It must be called before any request.
func (s *Store) RememberRulesIn(fsys vfs.FS, file string) error {
	if s.cfg.Lifecycle == IgnoreLifecycle {
		if err := fsys.Remove(file); err != nil && !errors.Is(err, vfs.ErrNotExist) {
			return fmt.Errorf("forget the lifecycle rule of %s: %w", s, err)
		}
		return nil
	}
	s.past.fsys, s.past.file = fsys, file
	if stored := s.readPastRule(); stored != nil {
		s.past.rule.Store(stored)
		s.past.saved.Store(true)
	}
	return nil
}

// readPastRule returns the rule that an earlier process has seen in this store, or nil.
func (s *Store) readPastRule() *pastRule {
	data, err := vfs.ReadFile(s.past.fsys, s.past.file, maxPastRuleBytes)
	var stored pastRule
	switch {
	case errors.Is(err, vfs.ErrNotExist):
		return nil
	case err != nil || json.Unmarshal(data, &stored) != nil:
		return new(pastRule) // a damaged file still shows that there was a rule, and is no reason to stop a broker
	case stored.Endpoint != s.Endpoint() || stored.Store != s.String():
		return nil // the objects have been moved, which is how to save them
	}
	return &stored
}

// rememberRule notes a rule that may have given objects a lifetime. header is that of any response, or nil.
func (s *Store) rememberRule(current rules, header http.Header) {
	if !s.past.claimed.Load() {
		return
	}
	harmful := (*rule).deletes
	if strings.HasPrefix(header.Get("Server"), "SeaweedFS") { // it keeps applying a rule that is disabled
		harmful = (*rule).expires
	}
	if found := current.find(harmful); found != nil {
		s.past.rule.CompareAndSwap(nil, &pastRule{Endpoint: s.Endpoint(), Store: s.String(), Rule: fmt.Sprintf("%.200s", found.ID)})
	}
	s.past.save()
}

// save writes the rule once. After a failure, as on a full disk, the next call tries again.
func (m *ruleMemory) save() {
	rule := m.rule.Load()
	if rule == nil || m.fsys == nil || !m.saved.CompareAndSwap(false, true) {
		return
	}
	data, _ := json.Marshal(rule) // never fails for this type
	if vfs.WriteFile(m.fsys, m.file, append(data, '\n')) != nil {
		m.saved.Store(false)
	}
}

// PastRuleWarning returns "" unless the bucket has had a rule that deletes the store's objects. It sends no request.
func (s *Store) PastRuleWarning() string {
	past := s.past.rule.Load()
	if past == nil {
		return ""
	}
	return fmt.Sprintf("the lifecycle rule %.200q has applied to %s, and a server such as SeaweedFS still deletes the objects after "+
		"a rule is removed or disabled: stop the brokers, copy all objects to a new bucket without rules, change tier.url, and run "+
		"`margay tier claim --force`; if you know that the objects will stay, start each broker once with tier.lifecycle set to ignore",
		past.Rule, s)
}
