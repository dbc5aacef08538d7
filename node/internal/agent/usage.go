// SPDX-License-Identifier: Apache-2.0

package agent

import "margay.dev/internal/brokerapi"

// QuotaSharer is a [Broker] that divides quotas with the other brokers through its heartbeats.
type QuotaSharer interface {
	QuotaUsage() []brokerapi.Usage
	ShareQuotas(others []brokerapi.Usage)
}

func (a *Agent) quotaUsage() []brokerapi.Usage {
	if s, ok := a.broker.(QuotaSharer); ok {
		return s.QuotaUsage()
	}
	return nil
}

func (a *Agent) shareQuotas(others []brokerapi.Usage) {
	if s, ok := a.broker.(QuotaSharer); ok {
		s.ShareQuotas(others)
	}
}
