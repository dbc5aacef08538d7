// SPDX-License-Identifier: Apache-2.0

package main

// plannerRules are the rules that keep moves from filling a disk, and from repeating.
func plannerRules() []mutation {
	const (
		placement   = "controlplane/internal/placement"
		coordinator = "controlplane/internal/coordinator"
	)
	model, repairs := by(placement, "TestMovesFillNoVolumeAndEnd"), by(placement, "TestRepairsCountBytes")
	return []mutation{
		{
			name: "heal-onto-any-disk", why: "Healing must not make publishes fail.",
			file: placement + "/repair.go", old: "if !s.fits(b, p.MaxFill) {", new: "if false {",
			caught: model,
		},
		{
			name: "forget-planned-copies", why: "Each copy of one plan would fit by itself.",
			file: placement + "/space.go", old: "v.running - v.planned - v.arrived", new: "v.running - v.arrived",
			caught: model,
		},
		{
			name: "forget-running-copies", why: "A copy in flight has not yet taken its space.",
			file: placement + "/space.go", old: "v.held - v.running - v.planned", new: "v.held - v.planned",
			caught: model,
		},
		{
			name: "count-a-shared-volume-twice", why: "Brokers on one volume share its free space.",
			file: placement + "/space.go", old: "if named[b.Volume] == nil || b.Volume == \"\" {", new: "if true {",
			caught: model,
		},
		{
			name: "spread-racks-onto-any-disk", why: "A rebalance must not make publishes fail.",
			file: placement + "/balance.go", old: "s.fits(n.broker, b.MaxFill) && ", new: "",
			caught: model,
		},
		{
			name: "level-up-to-the-limit", why: "A volume that takes a copy would soon give one away.",
			file: placement + "/space.go", old: "s.fits(to, b.MaxFill-levellingGap)", new: "s.fits(to, b.MaxFill)",
			caught: by(placement, "TestLevellingWithoutSpaceIsBalanced"),
		},
		{
			name: "hold-a-drain-at-the-limit", why: "A drain that fits must finish.",
			file: placement + "/space.go", old: "if p.requested(s) {", new: "if false {",
			caught: repairs,
		},
		{
			name: "heal-until-the-disk-is-full", why: "A copy that grows must end before publishes fail.",
			file: placement + "/space.go", old: "level := (p.ceiling(s) + 101) / 2", new: "level := 100",
			caught: repairs,
		},
		{
			name: "shrink-a-shard-that-lacks-space", why: "Its next move would count as an added replica, and fill a disk.",
			file: placement + "/repair.go", old: "fill(s.target, func(b *broker) bool { return !b.Up })", new: "",
			caught: repairs,
		},
		{
			name: "retry-a-filled-destination-at-once", why: "The move would repeat without end.",
			file: coordinator + "/disks.go", old: "b.Resting = time.Now().Before(d.rests[b.ID].until)", new: "",
			caught: by(coordinator, "TestFilledDestinationRestsLongerEachTime"),
		},
		{
			name: "keep-a-copy-on-a-full-disk", why: "The shard would stay under-replicated.",
			file: placement + "/plan.go", old: "!s.InMemory && p.Overdue(b.FullFor)", new: "false",
			caught: model,
		},
		{
			name: "heal-in-any-order", why: "Small copies would take the only disk that fits a large one.",
			file: placement + "/repair.go", old: ", cmp.Compare(y.Bytes, x.Bytes))", new: ")",
			caught: model,
		},
		{
			name: "book-no-space-for-a-waiting-heal", why: "Small copies would take the space while its leader is busy.",
			file: placement + "/repair.go", old: "books := reason == control.MoveHeal && s.Bytes > 0", new: "books := false",
			caught: by(placement, "TestSmallHealsLeaveTheSpaceForALargeOne"),
		},
		{
			name: "refill-a-flapping-disk", why: "Its copies would move back and forth.",
			file: placement + "/space.go", old: "!to.RecentlyFull && ", new: "",
			caught: by(coordinator, "TestFullMemberIsHealedOnceIfItsDiskFlaps"),
		},
		{
			name: "level-leaders-out-of-their-rack", why: "The leaders would move back and forth.",
			file: placement + "/balance.go", old: "if s.inLeaderRack(from.broker) && !s.inLeaderRack(m) {", new: "if false {",
			caught: by(placement, "TestLeadersGatherInTheirRack"),
		},
	}
}
