// SPDX-License-Identifier: Apache-2.0

package code

// table is the one place where a code gets its name, class, meaning and remedy. The reference page
// docs/reference/errors.md is generated from it.
var table = [...]struct {
	name    string
	class   Class
	meaning string
	remedy  string
}{
	Internal:         {"internal", ClassUnknown, "A bug or an unexpected failure.", "check the node's log and report the problem"},
	BadRequest:       {"bad_request", ClassFatal, "The request is invalid.", "correct the request as the message says"},
	Unsupported:      {"unsupported", ClassFatal, "The client, the node or the log does not support the request, flag or feature.", "avoid the feature, or remove the cause that the message names"},
	Unauthenticated:  {"unauthenticated", ClassFatal, "There is no valid credential on the connection.", "authenticate with a fresh token"},
	PermissionDenied: {"permission_denied", ClassFatal, "The credential does not grant this action on this resource.", "ask for a grant of the action on the resource"},
	NotFound:         {"not_found", ClassFatal, "Nothing has that name or id, or the caller may not know that it exists.", "check the name and the tenant"},
	AlreadyExists:    {"already_exists", ClassFatal, "The name is already in use.", "use or update the existing resource, if it is the one that you mean"},
	TooLarge:         {"too_large", ClassFatal, "A record, key, header, batch or frame exceeds its limit.", "make it smaller than the limit in the details"},
	CorruptBatch:     {"corrupt_batch", ClassFatal, "A batch fails its checksum or breaks its format.", "encode the batch again; if it repeats, suspect memory or the network path"},
	NotLeader:        {"not_leader", ClassRefused, "This node does not lead the shard.", "send it to the address in the error"},
	Opening:          {"opening", ClassRefused, "The leader is still opening the shard.", "try again shortly"},
	Unavailable:      {"unavailable", ClassRefused, "No node can serve the request at the moment.", "try again later"},
	ShuttingDown:     {"shutting_down", ClassRefused, "The node is shutting down.", "connect to another node or try again later"},
	Overloaded:       {"overloaded", ClassRefused, "A capacity limit of the node or a tenant quota is reached.", "slow down and try again after the given time"},
	StorageFull:      {"storage_full", ClassRefused, "The disk is full, or the log has reached its size limit.", "free or add space, or raise the limit; writes resume automatically"},
	Quarantined:      {"quarantined", ClassFatal, "The shard's data on this node is damaged and was taken out of service.", "run margay log verify on the node's data directory; margay log repair recovers the intact part of a shard's only replica"},
	OutOfRange:       {"out_of_range", ClassFatal, "The offset is not in the log: expired, or never written.", "start at an offset between earliest and latest in the details"},
	Cut:              {"cut", ClassFatal, "The log was truncated before this position after a failure.", "resume at the offset in the details"},
	OutOfOrder:       {"out_of_order", ClassFatal, "The producer sequence does not follow the last one.", "continue after the last sequence in the details"},
	ProducerUnknown:  {"producer_unknown", ClassFatal, "The shard has forgotten the producer.", "begin again with a new producer id"},
	ProducersFull:    {"producers_full", ClassRefused, "The shard has reached its limit of producers.", "try again later or publish with fewer producers"},
	OutcomeUnknown:   {"outcome_unknown", ClassUnknown, "The request was sent, but its response was lost.", "send it again with the same producer and sequence"},
	Timeout:          {"timeout", ClassUnknown, "The deadline passed before the outcome was known.", "allow more time; a request that changes data may have been applied"},
	Cancelled:        {"cancelled", ClassUnknown, "The caller canceled the request before the outcome was known.", "repeat it if it is still wanted; a request that changes data may have been applied"},
	SlowConsumer:     {"slow_consumer", ClassRefused, "The subscriber's queue overflowed, and its policy is to disconnect.", "read faster, choose another policy, or resume at the offset in the details"},
	Protocol:         {"protocol", ClassFatal, "The peer violated the protocol, and the connection was closed.", "check that the other end speaks margay, and report it"},
	Conflict:         {"conflict", ClassFatal, "A comparison failed: the state is not what the request expected.", "read the current state and decide again"},
	Closed:           {"closed", ClassFatal, "The handle or connection was closed locally.", "open a new one"},
	TooMany:          {"too_many", ClassRefused, "A count, such as connections, subscriptions or keys, is at its limit.", "lower the count or wait until it falls, or raise the limit if it is a setting"},
	BufferFull:       {"buffer_full", ClassRefused, "The client's publish buffer is full.", "wait for acknowledgements, or enlarge the buffer"},
	Deleted:          {"deleted", ClassFatal, "The log or the durable subscription was deleted while it was in use.", "stop using it; a new one of the same name shares nothing with it"},
	TakenOver:        {"taken_over", ClassFatal, "Another subscriber has opened the durable subscription.", "leave it to the new subscriber, or subscribe again to take it back"},
	NotANumber:       {"not_a_number", ClassFatal, "The value to increment is not a signed 64-bit decimal integer, or the sum overflows.", "set the key to an integer, or use a smaller increment"},
	NoLongerOwner:    {"no_longer_owner", ClassFatal, "The claim has ended: it expired, or the message was settled or redelivered. Or a lock was lost.", "stop the work; another holder may have taken it over"},
	ReadOnly:         {"read_only", ClassRefused, "An operator has made the node or cluster read-only, usually to switch to another site.", "connect to the new site, or wait until an operator lifts the read-only mode"},
}
