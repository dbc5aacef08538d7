// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"testing"

	"margay.dev/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestExample(t *testing.T) { survivesLeaderLoss(t) }
