// SPDX-License-Identifier: Apache-2.0

package control

// Streams, caches and queues have the same fields. They differ only in their defaults and their
// REST collection.

// StreamSpec is the request body that creates a stream. Omitted fields get their defaults.
type StreamSpec LogSpec

// Log builds and validates the stream's catalog entry; see [LogSpec.Log].
func (s *StreamSpec) Log(tenant, namespace string) (Log, []Problem) {
	return (*LogSpec)(s).Log(PresetStream, tenant, namespace)
}

// StreamPatch is the request body that updates a stream. Omitted fields are unchanged.
type StreamPatch LogPatch

// Stream describes a stream in API responses.
type Stream LogDocument

// NewStream converts a catalog entry to a [Stream].
func NewStream(l *Log) Stream { return Stream(NewLogDocument(l)) }

// StreamList is one page of a listing, in order of name.
type StreamList struct {
	Items []Stream `json:"items" nullable:"false"`
	Next  string   `json:"next,omitempty" doc:"Cursor of the next page; absent on the last"`
}

// CacheSpec is the request body that creates a cache. Omitted fields get their defaults.
type CacheSpec LogSpec

// Log builds and validates the cache's catalog entry; see [LogSpec.Log].
func (s *CacheSpec) Log(tenant, namespace string) (Log, []Problem) {
	return (*LogSpec)(s).Log(PresetCache, tenant, namespace)
}

// CachePatch is the request body that updates a cache. Omitted fields are unchanged.
type CachePatch LogPatch

// Cache describes a cache in API responses.
type Cache LogDocument

// NewCache converts a catalog entry to a [Cache].
func NewCache(l *Log) Cache { return Cache(NewLogDocument(l)) }

// CacheList is one page of a listing, in order of name.
type CacheList struct {
	Items []Cache `json:"items" nullable:"false"`
	Next  string  `json:"next,omitempty" doc:"Cursor of the next page; absent on the last"`
}

// QueueSpec is the request body that creates a queue. Omitted fields get their defaults.
type QueueSpec LogSpec

// Log builds and validates the queue's catalog entry; see [LogSpec.Log].
func (s *QueueSpec) Log(tenant, namespace string) (Log, []Problem) {
	return (*LogSpec)(s).Log(PresetQueue, tenant, namespace)
}

// QueuePatch is the request body that updates a queue. Omitted fields are unchanged.
type QueuePatch LogPatch

// Queue describes a queue in API responses.
type Queue LogDocument

// NewQueue converts a catalog entry to a [Queue].
func NewQueue(l *Log) Queue { return Queue(NewLogDocument(l)) }

// QueueList is one page of a listing, in order of name.
type QueueList struct {
	Items []Queue `json:"items" nullable:"false"`
	Next  string  `json:"next,omitempty" doc:"Cursor of the next page; absent on the last"`
}
