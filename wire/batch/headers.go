// SPDX-License-Identifier: Apache-2.0

package batch

// AppendHeaders appends a record's header section in the batch encoding. If there are no headers,
// it appends nothing.
func AppendHeaders(dst []byte, headers []Header) []byte {
	if len(headers) == 0 {
		return dst
	}
	return appendHeaders(dst, headers)
}

// ParseHeaders parses a header section, reusing into. An empty section has no headers. The values
// alias section.
func ParseHeaders(section []byte, into []Header) ([]Header, error) {
	if len(section) == 0 {
		return into[:0], nil
	}
	c := cursor{b: section}
	out := c.headers(into)
	if c.err != nil {
		return nil, fault("read header section", c.at, c.err)
	}
	return out, nil
}

func headersSize(headers []Header) int {
	if len(headers) == 0 {
		return 0
	}
	n := uvarintSize(uint64(len(headers)))
	for i := range headers {
		k, v := len(headers[i].Key), len(headers[i].Value)
		n += uvarintSize(uint64(k)) + k + uvarintSize(uint64(v)) + v
	}
	return n
}

func appendHeaders(dst []byte, headers []Header) []byte {
	dst = appendUvarint(dst, uint64(len(headers)))
	for i := range headers {
		dst = appendString(dst, headers[i].Key)
		dst = appendUvarint(dst, uint64(len(headers[i].Value)))
		dst = append(dst, headers[i].Value...)
	}
	return dst
}

// headers parses all of c as a header section.
func (c *cursor) headers(into []Header) []Header {
	n := headerCount(c)
	// A header takes at least two bytes, so the input's size bounds the allocation.
	old := into[:cap(into)]
	out := into[:0]
	for i := range n {
		name := c.bytes(c.length())
		value := c.bytes(c.length())
		if c.err != nil {
			break
		}
		var key string
		// Records of one batch mostly carry the same header names: reusing the string saves an allocation each.
		if i < len(old) && old[i].Key == string(name) {
			key = old[i].Key
		} else {
			key = string(name)
		}
		out = append(out, Header{Key: key, Value: value})
	}
	c.end()
	return out
}

// headerCount reads the number of headers. It must be at least one, because a record without
// headers has no header section.
func headerCount(c *cursor) int {
	n := c.uvarint()
	if n == 0 || n > uint64(c.left()/2) {
		c.fail(ErrCount)
		return 0
	}
	return int(n)
}
