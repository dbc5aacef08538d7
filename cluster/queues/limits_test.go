// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/node"
	"margay.dev/wire/code"
)

// limitCase reaches a limit on a running node. Rows of docs/reference/limits.md are identified by
// the name in their last column.
type limitCase struct {
	rows   string
	code   code.Code
	names  string             // text that the error must contain
	config func(*node.Config) // lowers a limit that is too expensive to reach
	// reach returns the error at the limit, then removes the cause and returns the next result.
	reach func(w *world) (refused, resumed error)
}

func TestLimitsAreReportedAndServiceResumes(t *testing.T) {
	for _, c := range slices.Concat(requestLimits(), settingLimits(), resourceLimits()) {
		t.Run(strings.Fields(c.rows)[0], func(t *testing.T) {
			if c.config == nil {
				c.config = func(*node.Config) {}
			}
			run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
				refused, resumed := c.reach(w)
				if !errors.Is(refused, c.code) || !strings.Contains(refused.Error(), c.names) || errors.Is(refused, context.DeadlineExceeded) {
					t.Errorf("at the limit: %.300v; want a prompt %v naming %q", refused, c.code, c.names)
				}
				if resumed != nil {
					t.Errorf("after the limit: %.300v", resumed)
				}
			}, c.config)
		})
	}
}

// promptly returns a context for a call that must not wait for long, in virtual time.
func (w *world) promptly() context.Context {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	w.t.Cleanup(cancel)
	return ctx
}

// limitsTestedElsewhere maps tests that need another harness to the rows that they reach.
var limitsTestedElsewhere = map[string]string{
	"broker/cache TestWatchesOfALaneAreBounded":             "MaxWatches MaxHeld",
	"broker/internal/memory TestGuardRefusesAndRecovers":    "clientPercent",
	"broker/shard TestSequenceOlderThanTheWindow":           "ProducerWindow",
	"cluster/streams TestHostileSizes":                      "MaxFrame",
	"wire/batch TestSettlementIsRefused":                    "MaxSettled",
	"broker/cache TestAnswersAreBounded":                    "maxAnswer",
	"broker/host TestFullDiskAgainAndAgain":                 "defaultReserve",
	"broker/host TestFullInboxRefusesAndResumes":            "maxInbox maxInboxBytes",
	"broker/queue TestWhoDoesNotReadIsHandedNoMore":         "maxUnwritten",
	"broker/queue TestManySettlesAreInFlightAndNoMore":      "maxAsked",
	"broker/shard TestDeliveryResumesAtRangeLimit":          "MaxRanges",
	"broker/shard TestRetriesContinueAtParkedLimit":         "MaxParked",
	"broker/shard TestGroupsDrainWithLaggingCommits":        "LookAhead",
	"broker/shard TestGroupsShareMemoryBudget":              "defaultGroupBytes minLookAhead",
	"client TestFullBufferFailsWhenAsked":                   "DefaultBufferBytes",
	"client TestSlowWatchFallsBehind":                       "DefaultWatchBuffer",
	"cluster/bubble TestLongOutage":                         "DefaultDeliveryTimeout",
	"cluster/e2e TestNodeStaysWithinMemoryLimit":            "publishPercent",
	"cluster/queues TestLaneSurvivesFrameLimits":            "maxAsync maxSettleFrame",
	"cluster/streams TestAuthTimeout":                       "DefaultAuthTimeout",
	"cluster/streams TestBeforeAuthentication":              "MaxFrameBeforeAuth",
	"cluster/streams TestConnectionLimits":                  "DefaultConnections",
	"cluster/streams TestCursorsExpire":                     "CursorIdle",
	"cluster/streams TestInFlightLimits":                    "DefaultInFlight DefaultInFlightConnection",
	"cluster/streams TestLaneLimit":                         "MaxLanes",
	"cluster/streams TestMemoryLogIsBounded":                "DefaultMemoryBytes",
	"cluster/streams TestSlowSubscribers":                   "DefaultLimits",
	"cluster/streams TestTokenExpiresOnLiveConnection":      "expiryGrace TokenLife",
	"cmd/internal/cli TestMisuseOfQueues":                   "maxWorkers",
	"controlplane/api TestFailedLoginsAreLimitedPerAddress": "loginBurst loginRefill",
	"wire/session TestIdleTimeout":                          "Idle",
	"wire/session TestLaneFull":                             "OutboundBytes",
}

// Rows that refuse nothing: defaults, intervals, and the sizes of caches, chunks and windows.
const tuningRows = `DefaultSegmentBytes ReclaimedSegmentBytes DefaultFsyncInterval keysIdle sweepKeys
	reclaimShare carryBytes carriedBatch defaultSaveKeys checkpointShare maxRound maxTick minTick
	firstBackoff maxBackoff Stride maxPositionGroups defaultFlushSlots hotSlots hotBatch spaceInterval
	readChunk coalesce ProgressEvery DefaultReceiveBuffer storeEvery fewKeys MaxGroupReason browseRead
	browseWithin sharedBytes namedGroups DefaultMaxInFlight laneWindow batchBytes cacheBatchBytes
	batchRecords getWindow maxDeletes retryBase retryCap clusterRetryCap linesInFlight deletesInFlight
	acksInFlight peeked completedKeys maxForwarded maxCommits maxRequests allLists laneLists`

// Rows that bound a wait rather than a resource.
const timeoutRows = `trimWithin WriteTimeout StopWithin storeAtClose MaxWait joinWithin
	DefaultConnectTimeout DefaultRequestTimeout compactionPatience defaultTimeout DefaultGrace settleWithin`

// Limits that have no case yet. Do not add to this list.
const unreachedRows = `MaxGenerations MaxKeyBytes httpConnections maxFollowed`

func TestEveryDocumentedLimitHasACase(t *testing.T) {
	known := strings.Fields(tuningRows + " " + timeoutRows + " " + unreachedRows)
	for _, c := range slices.Concat(requestLimits(), settingLimits(), resourceLimits()) {
		known = append(known, strings.Fields(c.rows)...)
	}
	for _, c := range frameLimits(nil) {
		known = append(known, c.row)
	}
	for test, rows := range limitsTestedElsewhere {
		known = append(known, strings.Fields(rows)...)
		dir, name, _ := strings.Cut(test, " ")
		files, _ := filepath.Glob(filepath.Join("../..", dir, "*_test.go"))
		if !slices.ContainsFunc(files, func(file string) bool {
			text, _ := os.ReadFile(file)
			return strings.Contains(string(text), "func "+name+"(")
		}) {
			t.Errorf("%s has no %s", dir, name)
		}
	}
	page, err := os.ReadFile("../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	var documented []string
	for _, row := range regexp.MustCompile("(?m)`(\\w+)` \\|$").FindAllStringSubmatch(string(page), -1) {
		if documented = append(documented, row[1]); !slices.Contains(known, row[1]) {
			t.Errorf("the row of %s in limits.md has no case", row[1])
		}
	}
	for _, name := range known {
		if !slices.Contains(documented, name) {
			t.Errorf("limits.md has no row for %s", name)
		}
	}
}
