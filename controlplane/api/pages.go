// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"encoding/base64"
	"sort"
	"strconv"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file cuts the results of a search into pages.

// afterPrefix starts a cursor that holds the sort key of a page's last result. Other cursors are indexes.
const afterPrefix = "after."

func errInvalidCursor() error {
	return code.New(code.BadRequest, "invalid cursor: use the next field of the previous page")
}

// window returns the results that a page has if its cursor is an index.
func (in PageInput) window() (catalog.Window, error) {
	start, err := strconv.Atoi(cmp.Or(in.Cursor, "0"))
	if err != nil || start < 0 {
		return catalog.Window{}, errInvalidCursor()
	}
	return catalog.Window{Skip: start, Limit: in.Limit}, nil
}

// matches returns a page with a copy of the items in a window.
func matches[T any](items []T, w catalog.Window, total int) control.Matches[T] {
	page := control.Matches[T]{Items: append([]T{}, items...), Total: total}
	if total-w.Skip > w.Limit {
		page.Next = strconv.Itoa(w.Skip + w.Limit)
	}
	return page
}

// pageOf returns one page of results, which are in the order of their distinct keys. The next page continues
// after the last key. With an index, each deletion before it would make that page omit a result.
//
// If key is nil, the order can change, and the cursor is an index.
func pageOf[T any](all []T, in PageInput, key func(T) string) (control.Matches[T], error) {
	w, err := windowOf(all, in, key)
	if err != nil {
		return control.Matches[T]{}, err
	}
	page := matches(catalog.Cut(all, w), w, len(all))
	if key != nil && page.Next != "" {
		page.Next = cursorAfter(key(page.Items[len(page.Items)-1]))
	}
	return page, nil
}

// windowOf returns the results of [pageOf].
func windowOf[T any](all []T, in PageInput, key func(T) string) (catalog.Window, error) {
	encoded, keyed := strings.CutPrefix(in.Cursor, afterPrefix)
	if !keyed {
		return in.window()
	}
	decoded, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || key == nil {
		return catalog.Window{}, errInvalidCursor()
	}
	last := string(decoded)
	start := sort.Search(len(all), func(i int) bool { return key(all[i]) > last })
	return catalog.Window{Skip: start, Limit: in.Limit}, nil
}

func cursorAfter(key string) string {
	return afterPrefix + base64.RawURLEncoding.EncodeToString([]byte(key))
}

// sortKey joins fields of UTF-8, so that keys compare as their fields do, from the first to the last.
func sortKey(fields ...string) string {
	var key strings.Builder
	for _, f := range fields {
		key.WriteString(strings.ReplaceAll(f, "\x00", "\x00\xff")) // Kafka's names may contain the separator
		key.WriteByte(0)
	}
	return key.String()
}

// consumerKey returns the key for [pageOf] of consumers in an order; see [consumerOrder].
func consumerKey(order string) func(control.ConsumerLag) string {
	if order != "name" {
		return nil
	}
	return func(c control.ConsumerLag) string { return sortKey(c.Log, c.Name, c.Kind) }
}

// transactionKey is the key for [pageOf] of the results of [KafkaTransactions].
func transactionKey(t control.KafkaTransaction) string {
	return sortKey(t.Started.UTC().Format("20060102150405.000000000"), t.Tenant, t.Namespace, t.ID)
}
