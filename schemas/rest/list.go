// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"margay.dev/wire/code"
)

const (
	// pageSize is the limit in a request for a further page.
	pageSize = 1000
	// maxListed ends a listing that would never end.
	maxListed = 1_000_000
)

// listAll returns a list in order. A registry may truncate a list without a sign, so listAll asks for further
// pages until one has nothing new. If the registry ignores or refuses the offset, paged is false.
func listAll[T cmp.Ordered](ctx context.Context, c *Client, path string, deleted bool) (all []T, paged bool, _ error) {
	if err := c.call(ctx, http.MethodGet, path+when(deleted, "deleted"), nil, &all); err != nil {
		return nil, false, err
	}
	slices.Sort(all)
	if c.cfg.Builtin || len(all) == 0 { // Margay truncates no list
		return all, true, nil
	}
	query := url.Values{"limit": {strconv.Itoa(pageSize)}}
	if deleted {
		query.Set("deleted", "true")
	}
	for offset := len(all); offset < maxListed; {
		var page []T
		query.Set("offset", strconv.Itoa(offset))
		err := c.call(ctx, http.MethodGet, path+"?"+query.Encode(), nil, &page)
		if isAbsent(err) || errors.Is(err, code.BadRequest) {
			return all, false, nil
		}
		if err != nil {
			return nil, false, err
		}
		known := len(all)
		all = slices.Compact(slices.Sorted(slices.Values(append(all, page...))))
		if len(all) <= known {
			return all, len(page) < min(known, pageSize), nil
		}
		offset += len(page)
	}
	return nil, false, code.New(code.TooLarge, "the schema registry lists more than %d subjects or versions", maxListed)
}
