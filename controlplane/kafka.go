// SPDX-License-Identifier: Apache-2.0

package controlplane

import "context"

// CreateKafkaGroups creates the cache that holds Kafka consumer groups, unless it exists.
func (s *Server) CreateKafkaGroups(ctx context.Context) error { return s.logs.CreateKafkaGroups(ctx) }
