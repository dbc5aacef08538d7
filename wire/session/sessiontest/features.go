// SPDX-License-Identifier: Apache-2.0

package sessiontest

import "margay.dev/wire"

// Features is what a test offers if it writes a client's frames itself: every feature, including future
// ones, except those that select another behavior than that of a native client at a single node.
const Features = ^(wire.FeatureRouting | wire.FeatureKafkaProducers | wire.FeatureSuspension | wire.FeatureBatchConsumer)
