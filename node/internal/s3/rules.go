// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"encoding/xml"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// This file decides what a bucket's lifecycle rules do to a store's objects. It does no I/O.

// maxObject is the largest single-part upload.
const maxObject = 5 << 30

// rule is a lifecycle rule, as far as it concerns the current versions of objects. The store never reads
// a noncurrent version, and has no multipart uploads.
type rule struct {
	ID     string
	Status string
	Prefix string // the older form of Filter.Prefix
	Filter struct {
		filter
		And filter
	}
	Expiration            expiration
	AllVersionsExpiration expiration // an extension of MinIO's
	Transition            []struct{ StorageClass string }
}

type filter struct {
	Prefix                string
	Tag                   []struct{ Key string }
	ObjectSizeGreaterThan int64
	ObjectSizeLessThan    int64 // zero if there is no such condition
}

// expiration deletes nothing if both fields are zero: it then only removes delete markers.
type expiration struct {
	Days int
	Date string
}

func (e expiration) deletes() bool {
	// A date that has passed keeps deleting new objects. Servers in Go may print an unset one.
	return e.Days > 0 || (e.Date != "" && !strings.HasPrefix(e.Date, "0001-"))
}

func (r *rule) enabled() bool { return !strings.EqualFold(r.Status, "Disabled") }

// expires reports whether the rule deletes objects if it is enabled.
func (r *rule) expires() bool { return r.Expiration.deletes() || r.AllVersionsExpiration.deletes() }

func (r *rule) deletes() bool { return r.enabled() && r.expires() }

// archives reports whether the rule moves objects to a class in which they cannot be read at once.
func (r *rule) archives() bool {
	return r.enabled() && slices.ContainsFunc(r.Transition, func(t struct{ StorageClass string }) bool {
		return t.StorageClass == "GLACIER" || t.StorageClass == "DEEP_ARCHIVE"
	})
}

// conditions returns the rule's filter as one, whichever of its three forms the rule has.
func (r *rule) conditions() filter {
	f, and := r.Filter.filter, r.Filter.And
	return filter{
		Prefix:                max(r.Prefix, f.Prefix, and.Prefix), // all but one are empty, or they are equal
		Tag:                   slices.Concat(f.Tag, and.Tag),
		ObjectSizeGreaterThan: max(f.ObjectSizeGreaterThan, and.ObjectSizeGreaterThan),
		ObjectSizeLessThan:    max(f.ObjectSizeLessThan, and.ObjectSizeLessThan),
	}
}

// selects reports whether the filter selects an object that the store has uploaded. Those have no tags.
func (f filter) selects(key string, size int64) bool {
	tagged := slices.ContainsFunc(f.Tag, func(t struct{ Key string }) bool { return t.Key != "" })
	small := f.ObjectSizeLessThan == 0 || size < f.ObjectSizeLessThan
	return !tagged && strings.HasPrefix(key, f.Prefix) && size > f.ObjectSizeGreaterThan && small
}

// reaches reports whether the filter can select the owner or an object of a log, in the store whose keys
// begin with root. The loss of any other object, such as a probe, is harmless.
func (f filter) reaches(root string) bool {
	key := root
	if name, inside := strings.CutPrefix(f.Prefix, root); inside {
		if !beginsLastingName(name) {
			return false
		}
		key = f.Prefix
	}
	smallest := f.ObjectSizeGreaterThan + 1
	return smallest <= maxObject && f.selects(key, smallest)
}

// beginsLastingName reports whether the name of the owner, or of a log's object, can begin with start.
func beginsLastingName(start string) bool {
	anyLog := tier.LogPrefix(batch.LogID{})
	folder := start[:min(len(start), len(anyLog))]
	isLog := strings.Trim(strings.TrimSuffix(folder, "/"), "0123456789abcdef") == ""
	complete := len(folder) == len(anyLog)
	return strings.HasPrefix(tier.OwnerName, start) || (isLog && complete == strings.HasSuffix(folder, "/"))
}

// rules are a bucket's lifecycle rules, for the store whose keys begin with root.
type rules struct {
	root string
	all  []rule
}

// parseRules reads the response to GetBucketLifecycleConfiguration.
func parseRules(root string, document []byte) (rules, error) {
	var parsed struct {
		XMLName xml.Name
		Rule    []rule
	}
	if err := xml.Unmarshal(document, &parsed); err != nil {
		return rules{}, fmt.Errorf("the response is malformed: %.200q", err.Error())
	}
	// A server that ignores the query lists the bucket instead. Google's rules have no status.
	foreign := slices.ContainsFunc(parsed.Rule, func(r rule) bool { return r.Status == "" })
	if foreign || !strings.Contains(parsed.XMLName.Local, "Lifecycle") {
		return rules{}, errors.New("the response is not in Amazon's format")
	}
	return rules{root: root, all: parsed.Rule}, nil
}

// find returns the first rule that reaches the store and meets a condition, or nil.
func (rs rules) find(condition func(*rule) bool) *rule {
	for i := range rs.all {
		if r := &rs.all[i]; condition(r) && r.conditions().reaches(rs.root) {
			return r
		}
	}
	return nil
}

// deleting returns a rule that will delete an object, or nil.
func (rs rules) deleting(name string, size int64) *rule {
	return rs.find(func(r *rule) bool { return r.deletes() && r.conditions().selects(rs.root+name, size) })
}

// refute reports whether the rule that an x-amz-expiration header names deletes no current version. Older
// releases of Ceph and MinIO send the header for a rule on noncurrent ones.
//
// Filters do not count here: the server knows an object's tags, which another program may have set.
func (rs rules) refute(header string) bool {
	_, id, _ := strings.Cut(header, `rule-id="`)
	id = strings.TrimSuffix(id, `"`)
	decoded, _ := url.QueryUnescape(id) // Amazon encodes the id, and Ceph does not
	known := false
	for i := range rs.all {
		if r := &rs.all[i]; r.ID == id || (decoded != "" && r.ID == decoded) {
			if r.deletes() {
				return false
			}
			known = true
		}
	}
	return known
}
