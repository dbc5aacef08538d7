// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"maps"
	"slices"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/remote"
)

// Planned is what a run would do with a topic.
type Planned struct {
	Topic      string `json:"topic"`
	Action     string `json:"action"` // create, continue or none
	Partitions int    `json:"partitions"`
	Offsets    int64  `json:"offsets"` // to be copied; markers and compacted records count
	Bytes      int64  `json:"bytes"`   // size of those offsets in one replica of the source
	// DiskBytes is their size in one of Margay's replicas, estimated by converting samples.
	DiskBytes int64 `json:"disk_bytes"`
	// Estimated is set if Bytes is derived from a sample, because the source does not report its sizes.
	Estimated bool `json:"estimated,omitempty"`
	Replicas  int  `json:"replicas,omitempty"`
	// Configs are those that differ from Margay's defaults.
	Configs map[string]string `json:"configs,omitempty"`
	Refused []RefusedConfig   `json:"refused,omitempty"`
	Groups  []string          `json:"groups,omitempty"`
	// Problem is why the action is none, unless the topic is finished.
	Problem string `json:"problem,omitempty"`
}

// Plan returns what a run would copy. It changes nothing.
func (im *Importer) Plan(ctx context.Context, o RunOptions) ([]Planned, error) {
	pairs, err := im.listPairs(ctx, o.Topics)
	if err == nil {
		err = requireInSource(o.Topics, pairs)
	}
	if err != nil {
		return nil, err
	}
	groups, err := im.groupsOf(ctx, everything, namesOf(pairs))
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		if g.refused {
			im.warn("", "%v", refusedName(g.name))
		}
	}
	plans := make([]Planned, len(pairs))
	return plans, each(len(pairs), topicsAtOnce, func(i int) error {
		err := im.retry(ctx, func() (err error) {
			plans[i], err = im.plan(ctx, pairs[i], o.Shape)
			return err
		})
		if Refused(err) {
			plans[i], err = Planned{Topic: pairs[i].name, Action: "none", Problem: err.Error()}, nil
		}
		for _, g := range groups {
			if slices.Contains(g.topics(), pairs[i].name) {
				plans[i].Groups = append(plans[i].Groups, g.name)
			}
		}
		return err
	})
}

func (im *Importer) plan(ctx context.Context, p pair, shape Shape) (Planned, error) {
	if p.err != nil {
		return Planned{}, p.err
	}
	if p.hasCutOver() {
		return Planned{Topic: p.name, Action: "none", Partitions: p.copy.Partitions(), Replicas: p.copy.Replicas}, nil
	}
	plan := Planned{Topic: p.name, Action: "create"}
	var copied []partitionPair
	var configs remote.Configs
	if p.copy == nil {
		topic, refused, err := im.design(ctx, p, shape)
		if err != nil {
			return plan, err
		}
		plan.Replicas, plan.Configs, plan.Refused = topic.Replicas, maps.Clone(topic.Configs), refused
		configs = topic.Configs
		delete(plan.Configs, importapi.SourceConfig)
		im.warnOfReplicas(p.name, topic.Replicas, shape)
	} else {
		var err error
		if copied, err = im.diagnose(ctx, p); err != nil {
			return plan, err
		}
		if err := im.warnOfShape(ctx, p, shape); err != nil {
			return plan, err
		}
		if configs, err = configsOf(ctx, im.target.Cluster, p.name); err != nil {
			return plan, err
		}
		plan.Action, plan.Replicas = "continue", p.copy.Replicas
	}
	plan.Partitions = p.source.Partitions()
	err := im.measure(ctx, p, copied, compressesAll(configs), &plan)
	return plan, err
}
