// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"math"
	"slices"
	"time"

	"golang.org/x/time/rate"
)

// bucket limits one rate. It saves up to one second's worth of tokens. A batch cannot be split, so
// it may overdraw the bucket, and later ones wait until the debt is repaid. The zero value has no
// limit. Its scope's lock guards it.
type bucket struct {
	limiter *rate.Limiter
	used    float64 // tokens used since the last call of demand
}

// setRate changes the rate per second and keeps any debt. Zero removes the limit.
func (b *bucket) setRate(now time.Time, perSecond float64) {
	burst := int(math.Ceil(min(perSecond, math.MaxInt32)))
	switch {
	case perSecond <= 0:
		*b = bucket{}
	case b.limiter == nil:
		b.limiter = rate.NewLimiter(rate.Limit(perSecond), burst)
	default:
		b.limiter.SetLimitAt(now, rate.Limit(perSecond))
		b.limiter.SetBurstAt(now, burst)
	}
}

func (b *bucket) tokens(now time.Time) float64 {
	if b.limiter == nil {
		return math.Inf(1)
	}
	return b.limiter.TokensAt(now)
}

// delay returns the time until the debt is repaid, up to maxRetryAfter.
func (b *bucket) delay(now time.Time) time.Duration {
	debt := -b.tokens(now)
	if debt <= 0 {
		return 0
	}
	return time.Duration(min(debt/float64(b.limiter.Limit())*float64(time.Second), float64(maxRetryAfter)))
}

func (b *bucket) charge(now time.Time, n int) {
	if b.limiter == nil {
		return
	}
	b.used += float64(n)
	if burst := b.limiter.Burst(); n > burst { // ReserveN would ignore it
		b.limiter.SetBurstAt(now, n)
		defer b.limiter.SetBurstAt(now, burst)
	}
	b.limiter.ReserveN(now, n)
}

// demand returns the rate used in the elapsed time. A bucket in debt is using its whole rate.
func (b *bucket) demand(now time.Time, elapsed time.Duration) float64 {
	used := b.used / elapsed.Seconds()
	b.used = 0
	if b.tokens(now) < 0 {
		return max(used, float64(b.limiter.Limit()))
	}
	return used
}

// fairShare returns this broker's max-min fair share of a limit, given the other brokers' rates.
// Brokers below an equal share keep what they use, and the rest is divided equally.
func fairShare(limit float64, others []float64) float64 {
	slices.Sort(others)
	for i, used := range others {
		if equal := limit / float64(len(others)-i+1); used >= equal {
			return equal
		}
		limit -= used
	}
	return limit
}
