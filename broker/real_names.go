// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"margay.dev/router"
	"margay.dev/wire/control"
)

// realNames implements token.Names with the routing table.
type realNames struct{ table *router.Table }

func (n realNames) RealName(log string) (string, bool) {
	l, found := n.table.Load().ByName(log)
	if !found {
		return "", false
	}
	info, ok := l.Info.(*control.Log)
	if !ok {
		return "", false
	}
	return control.RealName(log, info.KafkaName), true
}
