// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

// Force ends the import of the selected topics without any check. If the source responds, they get its retention.
func (im *Importer) Force(ctx context.Context, s Selection) ([]Finished, error) {
	target, err := im.target.Catalog(ctx)
	if err != nil {
		return nil, err
	}
	names := selected(target, s)
	described, err := im.target.Configs(ctx, names, importapi.SourceConfig, importapi.FinishedSourceConfig)
	if err != nil {
		return nil, err
	}
	for _, d := range described {
		if d.Err != nil {
			return nil, d.Err
		}
	}
	source, unreachable := im.source.Catalog(ctx)
	origin := func(name string) rules.Origin {
		id := cmp.Or(source.Topics[name], &remote.Topic{}).ID
		configs := described[name].Configs
		return rules.OriginOf(cmp.Or(configs[importapi.SourceConfig], configs[importapi.FinishedSourceConfig]), importapi.Source(source.ClusterID, id))
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		// A pattern must not reach the import from another cluster. A source that was rebuilt is one, too.
		return origin(name) == rules.NotImported || (origin(name) == rules.OtherCluster && unreachable == nil && !s.names(name))
	})
	if err := s.require(names, "topic that is being imported", "list them with `margay kafka-import status`"); err != nil {
		return nil, err
	}
	slices.Sort(names)
	results := make([]Finished, len(names))
	return results, each(len(names), topicsAtOnce, func(i int) error {
		name := names[i]
		importedFrom := described[name].Configs[importapi.SourceConfig]
		results[i] = Finished{Topic: name, Already: importedFrom == ""}
		if results[i].Already {
			return nil
		}
		var unknown error
		if source.Topics[name] == nil || origin(name) != rules.SameTopic {
			unknown = cmp.Or(unreachable, errors.New("the source no longer has this topic"))
		}
		if err := im.forceOne(ctx, source.Topics[name], target.Topics[name], importedFrom, unknown); err != nil {
			results[i].Problem = err.Error()
		}
		return nil
	})
}

// forceOne ends the import of a copy. unknown is why the source's configs cannot be read, or nil.
func (im *Importer) forceOne(ctx context.Context, original, copied *remote.Topic, importedFrom string, unknown error) error {
	topic := copied.Name
	var source remote.Configs
	var configs finalConfigs
	if unknown == nil {
		source, unknown = configsOf(ctx, im.source, topic)
	}
	if unknown == nil {
		configs, unknown = im.planConfigs(ctx, topic, source)
	}
	if unknown == nil {
		unknown = im.fitSize(ctx, original, &configs)
	}
	if unknown != nil { // the operator's choices hold without the source
		err := im.retry(ctx, func() (err error) {
			configs, err = im.planConfigs(ctx, topic, nil)
			return err
		})
		if err != nil {
			return err
		}
	}
	im.reportConfigs(topic, configs)
	// A running import may still add to these ends. Its records are then reported as missing, which hides nothing.
	var record remote.Configs
	if ends, err := endsOf(ctx, im.target.Cluster, copied); err == nil {
		record = cutOverRecord(importedFrom, ends)
	} else {
		im.warnOfNoRecord(topic, err)
	}
	err := im.endImport(ctx, topic, configs.changes, record)
	switch {
	case err != nil || unknown == nil:
	case len(configs.changes) == 0:
		im.warn(topic, "it has no retention, so set retention.ms or retention.bytes yourself: %v", unknown)
	default:
		im.warn(topic, "it has only the retention of --topic-config: %v", unknown)
	}
	return err
}
