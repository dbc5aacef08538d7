// SPDX-License-Identifier: Apache-2.0

package brokerapi

// KafkaGroupsPath creates the cache of Kafka consumer groups, unless it exists. Both bodies are
// empty.
const KafkaGroupsPath = Prefix + "kafka-groups"

// KafkaTransactionsPath permanently enables Kafka transactions. Both bodies are empty.
const KafkaTransactionsPath = Prefix + "kafka-transactions"
