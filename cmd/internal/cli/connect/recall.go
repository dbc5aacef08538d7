// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"slices"
	"strings"

	"margay.dev/cmd/internal/contexts"
	"margay.dev/wire/control"
)

// recallMembers adds the members that earlier commands have learned to a context that is given as a file.
// It first asks them and the file's own addresses, because any of those may now belong to a copy.
func (conn *Connector) recallMembers(t *Target) {
	store, err := contexts.Locate(conn.process.Getenv)
	if err != nil || !isContextFile(conn.global.Context) || t.HTTP == "" || t.CA == "" {
		return
	}
	file := t.asListed()
	r := recall{own: SplitURLs(t.HTTP)}
	r.recorded, r.used = store.Identity(file)
	instances, brokers := conn.savedMembers(store, t, r.recorded)
	if !addMembers(cloneContext(&t.Context), instances, brokers) {
		return
	}
	r.members = slices.DeleteFunc(slices.Clone(instances), func(url string) bool { return slices.Contains(r.own, url) })
	r.replies = conn.ask(t.CA, slices.Concat(r.own, r.members), r.decisive)

	// The command works without either change of the record.
	id, withMembers := r.choose()
	switch {
	case !withMembers && r.leadsToCopy(id):
		_ = store.SaveIdentity(file, id) // so that the original is not used while the copy is down
	case r.used && r.recorded == unknown && id != unknown:
		_ = store.ForgetIdentity(file) // the cluster responds; the next token renews the record
	}
	if withMembers {
		addMembers(&t.Context, instances, brokers)
		t.HTTP = strings.Join(r.arrange(SplitURLs(t.HTTP), id), ",")
	}
}

// savedMembers returns the members of the recorded cluster. Without a record, it returns those of the
// cluster that was last seen at one of t's addresses.
func (conn *Connector) savedMembers(store contexts.Store, t *Target, recorded control.ClusterIdentity) (instances, brokers []string) {
	if recorded != unknown {
		return store.MembersOf(t.CA, recorded)
	}
	instances, brokers = store.Members(t.CA, t.Listed)
	if instances != nil {
		return instances, brokers
	}
	return store.MembersByCA(t.CA, conn.global.Context, t.has)
}

// recall is what is known about a context file and the members that are saved for it.
type recall struct {
	own, members []string                // the file's URLs, and the other saved ones
	used         bool                    // the file has a record
	recorded     control.ClusterIdentity // unknown without a record, or if the cluster could not be asked
	replies      replies
}

// decisive reports whether a reply settles which cluster the file belongs to.
func (r *recall) decisive(url string, id control.ClusterIdentity) bool {
	if r.used {
		return id == r.recorded
	}
	return slices.Contains(r.own, url)
}

// choose returns the cluster that the command is to use, and whether the saved members belong to it.
func (r *recall) choose() (id control.ClusterIdentity, withMembers bool) {
	members := r.replies.from(r.members)
	if r.used && slices.Contains(members, r.recorded) {
		return r.recorded, true // a file stays with its cluster while that responds
	}
	expected := r.recorded
	for _, member := range members {
		if expected == unknown {
			expected = member
		}
	}
	for _, own := range r.replies.from(r.own) {
		// A node that has lost its volume starts a new cluster on its plain port.
		if !unrelated(own, expected) {
			return own, slices.Contains(members, own)
		}
	}
	return expected, true // the file's own addresses are down, which is what members are saved for
}

// leadsToCopy reports whether id, from the file's own address, is a copy of the saved members' cluster.
func (r *recall) leadsToCopy(id control.ClusterIdentity) bool {
	others := append(r.replies.from(r.members), r.recorded)
	return slices.ContainsFunc(others, func(other control.ClusterIdentity) bool { return differ(id, other) })
}

// arrange drops the URLs that belong to another cluster than id. It moves plain ports to the end, because
// they cannot prove their replies.
func (r *recall) arrange(urls []string, id control.ClusterIdentity) []string {
	var verified, plain []string
	for _, url := range urls {
		switch {
		case differ(r.replies[url], id):
		case strings.HasPrefix(url, "https://"):
			verified = append(verified, url)
		default:
			plain = append(plain, url)
		}
	}
	return append(verified, plain...)
}
