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
	"margay.dev/cluster/internal/trio"
	"margay.dev/node"
	"margay.dev/wire/session/sessiontest"
)

// limitCase reaches a limit on a running node. Rows of docs/reference/limits.md are identified by
// the name in their last column.
type limitCase struct {
	rows   string
	code   error              // usually a code.Code; see also errEnforced
	names  string             // text that the error must contain
	config func(*node.Config) // lowers a limit that is too expensive to reach
	// reach returns the error at the limit, then removes the cause and returns the next result.
	reach func(w *world) (refused, resumed error)
}

func clientCases() []limitCase {
	return slices.Concat(requestLimits(), settingLimits(), resourceLimits())
}

func nodeCases() []limitCase {
	return slices.Concat(connectionLimits(), timeLimits(), shardLimits(), tenancyLimits())
}

func TestLimitsAreReportedAndServiceResumes(t *testing.T) {
	runLimitCases(t, clientCases())
	if trio.Enabled() || sessiontest.Transport() == "tls" {
		return // the remaining cases choose their own transport and number of brokers
	}
	runLimitCases(t, nodeCases())
	t.Setenv("MARGAY_TEST_BROKERS", "3")
	runLimitCases(t, replicationLimits())
}

func runLimitCases(t *testing.T, cases []limitCase) {
	t.Helper()
	for _, c := range cases {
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
	"broker/shard TestShardListsItsLongestSkipsInCheckpoints":            "MaxListedSkips",
	"cluster/tests/queues TestErrorReplyReachesItsCaller":                "MaxErrorMessage",
	"client TestInvalidErrorTypeLeavesTheMessageUnsettled":               "MaxErrorType",
	"cluster/tests/queues TestCallReturnsItsReplyOrWhyItHasNone":         "MaxReply MaxKeepReply",
	"wire/batch TestThrottleBounds":                                      "maxThrottleCount maxThrottleInterval minThrottlePeriod maxThrottlePeriod",
	"wire/batch TestKeyFilterBounds":                                     "MaxFilterParts MaxFilterBytes",
	"gateway/internal/httpapi TestMalformedCallsAndRepliesChangeNothing": "maxAwaitedTickets",
	"gateway/internal/httpapi TestSeveralKeysFailOnlyIfAllDo":            "maxManyKeys",
	"gateway/internal/httpapi TestSeveralKeysGetWhatEachWouldAlone":      "maxManyValue",
	"gateway/internal/httpapi TestGzipBodies":                            "maxBody",
	"gateway/internal/httpapi TestMalformedSettlementSettlesNothing":     "maxSettlements",
	"gateway/internal/httpapi TestPoolIsSharedAndBounded":                "DefaultMaxClients",
	"gateway/internal/httpapi TestReaderLimit":                           "DefaultMaxReaders",
	"gateway/internal/httpapi TestBadRequests":                           "maxWait",
	"cmd/margay TestSlowReadersStayWithinTheMemoryLimit":                 "shedPercent refusePercent",
	"cluster/tests/node TestLeakedClientsAreRefusedBeforePublishes":      "connectionPercent",
	"cluster/tests/queues TestLaneSurvivesFrameLimits":                   "maxAsync maxSettleFrame",
	"cmd/internal/cli/queues TestMisuseOfQueues":                         "maxWorkers",
	"controlplane TestBodyOfManySmallValuesIsCheapToRefuse":              "maxElements maxMembers",

	"broker/shard TestNodesDedupMemoryLimitsOnlyLargeDefaultTables": "AssuredDedupIDs",

	"broker/group TestDeadlinesAreBoundedAndNeverLate":           "maxDeadlineRuns",
	"broker/shard TestGroupWaitsIfItCannotRememberMoreKeys":      "maxThrottledKeys",
	"broker/shard TestKeptProducersHaveTheirOwnLimit":            "MaxKeptProducers",
	"broker/shard TestExternalProducersHaveTheirOwnLimit":        "MaxExternalProducers MinExternalIdle",
	"broker/shard TestVerdictsAreBoundedAndSpareFirstAttempts":   "maxVerdicts verdictLife minVerdictLife",
	"gateway/internal/httpapi TestExpiredRequestIsRefused":       "requestLife",
	"broker/shard TestScheduleLimitsAndAShardThatIsFullOfThem":   "MaxSchedules MaxScheduleBytes MaxScheduleSettings",
	"broker/internal/clock/timetable TestRefusalsNameTheirCause": "MinEvery MaxCron",
	"gateway/internal/httpapi TestFullDedupTableRefusesByName":   "MaxMaxDedupIDs",
	"client TestEverNewNamesExhaustNothing":                      "maxActivePublishers",

	"controlplane/manifest TestErrorsNameTheLine":                            "maxFile",
	"controlplane/manifest TestOversizedManifestIsRefusedBeforeItIsExpanded": "maxValues",

	"cluster/tests/kafka TestTransactionalIDAndTimeoutLimits":               "MaxSlotName MinTimeout MaxTimeout",
	"kafka/internal/txn TestParticipantsAndWaitingRequestsAreBounded":       "MaxParticipants",
	"kafka/internal/txncoordinator TestTenantAtItsLimitKeepsUsingItsIDs":    "TenantIDs",
	"kafka/internal/txncoordinator TestOldestFinishedIDsMakeRoomForNewOnes": "MinIdle",
	"broker/shard TestOnlyIdleEndedSlotsMakeSpaceForNewOnes":                "MaxSlots",

	"controlplane/internal/coordinator TestStandbyThatIsSilentStoppedOrBehindIsAWarning": "maxStandbys",

	"controlplane/internal/history TestLargestBacklogsKeepTheirHistory": "MaxSeries",
}

// Rows that refuse nothing: defaults, intervals, and the sizes of pages.
const tuningRows = `DefaultBodyMemory maxPageBytes searchRecords searchBytes searchTime idleLife
	defaultKeepAlive maxLag maxSkew maxEvents DefaultSegmentBytes ReclaimedSegmentBytes
	DefaultFsyncInterval keysIdle ProgressEvery DefaultReceiveBuffer storeEvery
	MaxGroupReason namedGroups DefaultMaxInFlight batchBytes namedSeries maxReported IDRetention
	minResponseLimit maxExpiringKeys Burst Period maxLoggedText`

// Rows that bound a wait rather than a resource.
const timeoutRows = `requestTimeout defaultStallTimeout
	maxStopTime storeAtClose HeartbeatLife callTimeout queryTimeout
	DefaultConnectTimeout compactionPatience defaultTimeout DefaultGrace applyWait verifyTimeout lossWithin
	DefaultGracePeriod`

func TestEveryDocumentedLimitHasACase(t *testing.T) {
	known := strings.Fields(tuningRows + " " + timeoutRows)
	for _, c := range slices.Concat(clientCases(), nodeCases(), replicationLimits()) {
		known = append(known, strings.Fields(c.rows)...)
	}
	for _, c := range frameLimits(nil) {
		known = append(known, c.row)
	}
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	for test, rows := range limitsTestedElsewhere {
		known = append(known, strings.Fields(rows)...)
		dir, name, _ := strings.Cut(test, " ")
		files, _ := filepath.Glob(filepath.Join("../../..", dir, "*_test.go"))
		if !slices.ContainsFunc(files, func(file string) bool {
			text, _ := os.ReadFile(file)
			return strings.Contains(string(text), "func "+name+"(")
		}) {
			t.Errorf("%s has no %s", dir, name)
		}
	}
	page, err := os.ReadFile("../../../docs/reference/limits.md")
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
