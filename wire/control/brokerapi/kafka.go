// SPDX-License-Identifier: Apache-2.0

package brokerapi

// KafkaGroupsPath creates the cache of Kafka consumer groups, unless it exists. Both bodies are
// empty. Earlier releases respond with 404.
const KafkaGroupsPath = Prefix + "kafka-groups"

// KafkaTransactionsPath permanently enables Kafka transactions, if every broker can store them. Both
// bodies are empty. Earlier releases respond with 404.
const KafkaTransactionsPath = Prefix + "kafka-transactions"
