// SPDX-License-Identifier: Apache-2.0

package cache

import "margay.dev/wire"

// watchCount counts a lane's watches as an application does. A client registers the watch of one key in
// one shard, and any other watch in every shard. Of the latter, only those in the fullest shard count.
type watchCount struct {
	ofOneKey int
	inShard  map[uint32]int // number of the other watches, by shard
	// reaching[n] is the number of shards with more than n of those watches. Its last element is not zero.
	reaching []int
}

func (c *watchCount) total() int { return c.ofOneKey + len(c.reaching) }

// raises reports whether a further registration adds to the total.
func (c *watchCount) raises(shard uint32, f wire.Filter) bool {
	return f.Kind == wire.FilterExact || c.inShard[shard] == len(c.reaching)
}

func (c *watchCount) add(shard uint32, f wire.Filter) {
	if f.Kind == wire.FilterExact {
		c.ofOneKey++
		return
	}
	if c.inShard == nil {
		c.inShard = map[uint32]int{}
	}
	n := c.inShard[shard]
	if n == len(c.reaching) {
		c.reaching = append(c.reaching, 0)
	}
	c.reaching[n]++
	c.inShard[shard]++
}

func (c *watchCount) remove(shard uint32, f wire.Filter) {
	if f.Kind == wire.FilterExact {
		c.ofOneKey--
		return
	}
	c.inShard[shard]--
	n := c.inShard[shard]
	c.reaching[n]--
	if c.reaching[n] == 0 {
		c.reaching = c.reaching[:n]
	}
}
