// SPDX-License-Identifier: Apache-2.0

package api

// The texts in this file let an operator work from the OpenAPI document alone.

const introduction = "Send an API key, or a token from POST /v1/token, in the header Authorization: Bearer CREDENTIAL. " +
	"x-permission names the grant that an operation needs; an operator has manage on */*/*. " +
	"A log is a stream, a cache or a queue. Durations are strings such as 30s or 7d, and sizes are numbers of bytes. " +
	"Start with get-status. create-tenant explains how to set up a tenant, and drain-node how to replace a broker."

// procedureOf returns the description of an operation on the cluster, or "" if its summary is enough.
func procedureOf(operation string) string {
	switch operation {
	case "list-nodes":
		return "A broker is down a few seconds after its last heartbeat. drain-node explains how to replace it."
	case "drain-node":
		return "It returns at once, and works for a broker that is down too, whose copies are rebuilt from the others. " +
			"To replace a broker: (1) start a broker with a new name, which registers by itself, and wait until get-node reports it up; " +
			"(2) drain the old one; (3) repeat get-drain until remaining is 0; (4) call remove-node. " +
			"The status is 409 if too few brokers would remain for a log's replicas. " +
			"A broker that starts under its old name with an empty directory needs none of this: wait until list-moves is empty."
	case "get-drain":
		return "The drain is complete once remaining is 0. Then call remove-node."
	case "remove-node", "retire-node":
		return "The copies that it still holds are lost, and rebuilt on other brokers. The status is 409 if it may be running and " +
			"holds copies, or if a shard would lose its majority; see drain-node and promote-shard."
	case "move-shard":
		return "It returns at once. The move is complete when list-moves no longer has it."
	case "promote-shard":
		return "It can lose acknowledged records. Make sure that the failed brokers are stopped or wiped. " +
			"Send {} to see what would be lost, and then force to accept that."
	}
	return ""
}
