// SPDX-License-Identifier: Apache-2.0

package store

import "margay.dev/schemas/registry/internal/state"

// Outline is a namespace without its schemas, which a caller has read from the cache without a [Mirror].
type Outline struct {
	namespace string
	head      state.Head
	entries   []*state.Entry
}

// NewOutline begins with the value of a namespace's head key. The caller must read that before the entries.
func NewOutline(namespace string, head []byte) (*Outline, error) {
	h, err := DecodeHead(head)
	return &Outline{namespace: namespace, head: h}, err
}

// Prefix returns the prefix of the keys that [Outline.Add] needs.
func (o *Outline) Prefix() string { return entryPrefix(o.namespace) }

// Add adds the next entry, in the order of the keys.
func (o *Outline) Add(key string, value []byte) error {
	e, err := decodeEntry(o.namespace, Item{Key: key, Value: value})
	if err == nil && e.Schema == nil {
		o.entries = append(o.entries, e)
	}
	return err
}

func (o *Outline) state() *state.State {
	return new(state.State).Apply(o.entries, o.head.Seq, o.head.Floor)
}

// Subjects returns the subjects in order, including the soft-deleted ones.
func (o *Outline) Subjects() []string { return o.state().Subjects("", state.WithDeleted) }

// EndSettings returns a change that removes settings, or nil if there are none. The first item is the head.
func (o *Outline) EndSettings() ([]Item, error) {
	st := o.state()
	entries := st.EndSettings()
	if len(entries) == 0 {
		return nil, nil
	}
	c, _, _ := st.Stage(entries) // the caller reads the namespace again for the rest
	return encodeChange(o.namespace, Fence{}, c)
}
