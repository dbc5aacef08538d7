// SPDX-License-Identifier: Apache-2.0

// Package codec names Kafka's compression codecs, and chooses one that a consumer can decode.
//
// Kafka sends what the producer wrote, and a consumer that lacks the codec fails. The protocol
// cannot ask which codecs a consumer has, so [OfSoftware] and [OfClientID] list those that every
// installation of a client library has.
package codec

import (
	"slices"
	"strings"
)

// Codec is a compression codec, as a batch's attributes number it.
type Codec uint8

// The codecs.
const (
	None Codec = iota
	Gzip
	Snappy
	LZ4
	Zstd
)

func names() []string { return []string{"none", "gzip", "snappy", "lz4", "zstd"} }

// String returns the name in a producer's compression.type. c must be one of the constants.
func (c Codec) String() string { return names()[c] }

// Parse returns the codec with the given name, or [None].
func Parse(name string) Codec { return Codec(max(slices.Index(names(), name), 0)) }

// Set is a set of codecs. Its zero value is empty.
type Set uint8

// SetOf returns the set of the given codecs.
func SetOf(codecs ...Codec) (s Set) {
	for _, c := range codecs {
		s |= 1 << c
	}
	return s
}

// Has reports whether c is in the set.
func (s Set) Has(c Codec) bool { return s&SetOf(c) != 0 }

// Without returns the set without c.
func (s Set) Without(c Codec) Set { return s &^ SetOf(c) }

// Best returns the codec of the set that compresses best, or [None].
func (s Set) Best() Codec {
	for _, c := range []Codec{Zstd, Gzip, LZ4, Snappy} {
		if s.Has(c) {
			return c
		}
	}
	return None
}

// quickest returns the codec of the set that takes the least time, or [None].
func (s Set) quickest() Codec {
	if best := s.Best(); best != Zstd && best != Gzip { // lz4 and snappy differ little
		return best
	}
	for _, c := range []Codec{Snappy, LZ4} {
		if s.Has(c) {
			return c
		}
	}
	return s.Best()
}

// OfSoftware returns the codecs of the library that reports the given name in ApiVersions (KIP-511).
func OfSoftware(name string) Set {
	switch {
	case name == "kgo", name == "sarama":
		return SetOf(Gzip, Snappy, LZ4, Zstd)
	case name == "apache-kafka-java":
		// Its snappy and zstd need native libraries, which fail to load if /tmp is read-only or noexec.
		return SetOf(Gzip, LZ4)
	case IsLibrdkafka(name):
		// zlib and zstd are options of the build. gzip would be smaller, but a build without it fails.
		return SetOf(Snappy, LZ4)
	case name == "kafka-python":
		return SetOf(Gzip)
	}
	return 0
}

// IsLibrdkafka reports whether a software name is that of librdkafka or of one of Confluent's bindings.
func IsLibrdkafka(name string) bool {
	return name == "librdkafka" || strings.HasPrefix(name, "confluent-kafka-")
}

// OfClientID returns the codecs of the library whose default client.id this is. It serves the
// connections that report no software name.
func OfClientID(id string) Set {
	if id == "kafkajs" || id == "kgo" || id == "sarama" || strings.HasPrefix(id, "kafka-python-") || strings.HasPrefix(id, "aiokafka-") {
		return SetOf(Gzip) // the others are plug-ins, or depend on the release
	}
	return 0
}

// Rule is what a topic's configs say about compression. Its zero value is the default.
type Rule struct {
	// Fixed is set unless compression.type is producer. Codec is then the one that it names.
	Fixed bool
	Codec Codec
	// Level is the topic's level for Codec, on that codec's scale. Zero selects the fastest.
	Level int
	// Declared holds the codecs that all consumers of the topic have, according to its owner.
	Declared Set
}

// Choice holds the codecs in which one consumer gets a topic's batches, by how they are stored.
type Choice struct {
	Compressed, Plain Codec
	Level             int // see [Rule.Level]
	// Hurried replaces Compressed while the consumer waits for the broker's encoder. It differs only if
	// the topic's configs say nothing about codecs.
	Hurried Codec
	// Originals holds the codecs in which the consumer gets a batch as its producer has compressed it.
	Originals Set
}

// firstZstdFetch is the version of Fetch from which a response may hold zstd (KIP-110).
const firstZstdFetch = 10

// Choose returns the codecs for a consumer that has the known ones, and uses the given version of Fetch.
func (r Rule) Choose(known Set, version int16) Choice {
	usable := known | r.Declared
	if version < firstZstdFetch {
		usable = usable.Without(Zstd)
	}
	best := usable.Best()
	switch {
	case !r.Fixed && r.Declared == 0: // the log does not record the producer's codec
		return Choice{Compressed: best, Hurried: usable.quickest(), Originals: usable}
	case !r.Fixed: // the owner has listed codecs so that the best is used
		return Choice{Compressed: best, Hurried: best, Originals: SetOf(best)}
	case r.Codec == None, usable.Has(r.Codec):
		choice := Choice{Compressed: r.Codec, Plain: r.Codec, Level: r.Level, Hurried: r.Codec}
		if r.Level == 0 { // the producer's level is unknown
			choice.Originals = SetOf(r.Codec)
		}
		return choice
	default: // the consumer is not known to have the topic's codec
		return Choice{Compressed: best, Plain: best, Hurried: best, Originals: SetOf(best)}
	}
}
