// SPDX-License-Identifier: Apache-2.0

// Package kafkaextras reads and writes the header that holds what a Kafka record has and a Margay record
// cannot express. The Kafka listener hides that header, and native readers see it.
//
// It is a record's first header. Its value is a list of words, each followed by a space:
//
//	timestamp=MILLIS  the timestamp, if it is missing (-1) or does not fit; at most once, and first
//	type=1            the timestamp's type is LogAppendTime, in an imported record; at most once, and next
//	null=INDEX        the header at this index after the first has a null value; ascending
//
// The list is empty if the header only keeps the next one from being the first.
//
// This package is not an API: it changes freely between releases.
package kafkaextras

import (
	"bytes"
	"strconv"

	"margay.dev/wire/batch"
)

// Header is the name of the header.
const Header = "margay-kafka"

const (
	wordTimestamp = "timestamp="
	wordNull      = "null="
	wordAppended  = "type=1 "
)

// Time is what the header says about its record's timestamp.
type Time struct {
	Millis    int64 // the timestamp, if HasMillis is set
	HasMillis bool
	Appended  bool // the timestamp's type is LogAppendTime
}

// Append appends the header's value for a record with some other headers, whose nil values are null.
func Append(dst []byte, t Time, others []batch.Header) []byte {
	if t.HasMillis {
		dst = appendWord(dst, wordTimestamp, t.Millis)
	}
	if t.Appended {
		dst = append(dst, wordAppended...)
	}
	for i := range others {
		if others[i].Value == nil {
			dst = appendWord(dst, wordNull, int64(i))
		}
	}
	return dst
}

// Apply sets the null values of a stored record's headers to nil. If the first header is not a valid
// [Header], it changes nothing and returns false.
func Apply(headers []batch.Header) (t Time, ok bool) {
	var few [8]int64 // so that a fetch allocates nothing for each record
	t, nulls, ok := parse(headers, few[:0])
	if !ok {
		return Time{}, false
	}
	others := headers[1:]
	for _, i := range nulls {
		if i >= int64(len(others)) || len(others[i].Value) > 0 {
			return Time{}, false // a native publisher has used the name for something else
		}
	}
	for _, i := range nulls {
		others[i].Value = nil
	}
	return t, true
}

// Renumber returns the headers to store for a record that an application has read and may have edited.
// The indexes in its [Header] can then name other headers, so the nil values decide which are null.
// It does not modify headers.
func Renumber(headers []batch.Header) []batch.Header {
	t, nulls, ok := parse(headers, nil)
	if !ok || len(nulls) == 0 {
		return headers
	}
	others := headers[1:]
	return append([]batch.Header{{Key: Header, Value: Append(nil, t, others)}}, others...)
}

// parse reads the first header, and reports whether it is a well-formed [Header]. It appends the indexes
// of the null values to nulls.
func parse(headers []batch.Header, nulls []int64) (t Time, _ []int64, ok bool) {
	if len(headers) == 0 || headers[0].Key != Header {
		return t, nil, false
	}
	list := headers[0].Value
	t.Millis, list, t.HasMillis = cutWord(list, wordTimestamp)
	list, t.Appended = bytes.CutPrefix(list, []byte(wordAppended))
	for len(list) > 0 {
		i, rest, ok := cutWord(list, wordNull)
		if !ok || i < 0 {
			return t, nil, false
		}
		nulls = append(nulls, i)
		list = rest
	}
	return t, nulls, true
}

func appendWord(dst []byte, name string, n int64) []byte {
	return append(strconv.AppendInt(append(dst, name...), n, 10), ' ')
}

// cutWord reads a word with the given name from the start of list.
func cutWord(list []byte, name string) (n int64, rest []byte, ok bool) {
	word, rest, ended := bytes.Cut(list, []byte(" "))
	digits, named := bytes.CutPrefix(word, []byte(name))
	if !ended || !named {
		return 0, list, false
	}
	n, err := strconv.ParseInt(string(digits), 10, 64)
	if err != nil {
		return 0, list, false
	}
	return n, rest, true
}
