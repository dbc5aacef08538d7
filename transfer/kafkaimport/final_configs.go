// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

// finalConfigs is what a cut-over does to a copy's configs.
type finalConfigs struct {
	changes remote.Configs  // the cleanup policy and the retention, as far as they change and Margay accepts them
	refused []RefusedConfig // the rest of the retention
	others  []string        // descriptions of the other configs that differ from the source's

	limitsSize bool   // the changes make the topic delete records by size
	sizeChosen bool   // the operator has chosen the size limit
	tiered     bool   // the topic has remote storage
	compresses bool   // see [compressesAll]
	sizeNote   string // why the limit is not the source's; empty if it is
}

// checkedConfigs returns a topic's final configs, or why they stop its cut-over. It changes nothing. The
// source's size limit stops none, and is left to [Importer.fitSize].
func (im *Importer) checkedConfigs(ctx context.Context, topic string) (configs finalConfigs, _ error) {
	err := im.retry(ctx, func() error {
		source, err := configsOf(ctx, im.source, topic)
		if err != nil {
			return err
		}
		if configs, err = im.planConfigs(ctx, topic, source); err != nil {
			return err
		}
		return im.checkChosenSize(ctx, topic, configs)
	})
	return configs, im.excuse(topic, err)
}

// planConfigs compares a copy's configs with the source's, which are nil if it is lost.
func (im *Importer) planConfigs(ctx context.Context, topic string, source remote.Configs) (finalConfigs, error) {
	copied, err := configsOf(ctx, im.target.Cluster, topic)
	if err != nil {
		return finalConfigs{}, err
	}
	final := finalConfigs{changes: remote.Configs{}, tiered: copied["remote.storage.enable"] == "true", compresses: compressesAll(copied)}
	chosen, retention, wanted := chosenIn(copied), remote.Configs{}, remote.Configs{}
	maps.Copy(wanted, source)
	maps.Copy(wanted, rules.AtCutOver(source, chosen))
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		switch value, known := copied[name]; {
		case !known || value == wanted[name]:
		case name == cleanupPolicy:
			final.changes[name] = wanted[name]
		case slices.Contains(retentionConfigs, name):
			retention[name] = wanted[name]
		default:
			final.others = append(final.others, fmt.Sprintf("%s=%s (source: %s)", name, value, source[name]))
		}
	}
	validate := func(configs remote.Configs) error { return im.target.EndImport(ctx, topic, configs, true) }
	// The source's retention under another policy could delete what the source keeps.
	err = validate(final.changes)
	if len(final.changes) > 0 && remote.HasCode(err, kerr.InvalidConfig.Code, kerr.PolicyViolation.Code) {
		remedy := fmt.Sprintf("to keep the copy's policy, set its config %s%s=%s; or else delete the topic in Margay, and import it again",
			importapi.ChosenPrefix, cleanupPolicy, copied[cleanupPolicy])
		return final, stopf(remedy, "Margay cannot change to %s=%s: %s", cleanupPolicy, wanted[cleanupPolicy], remote.Reason(err))
	}
	if err != nil {
		return final, err
	}
	final.refused, err = addAccepted(final.changes, retention, validate)
	final.limitsSize = rules.LimitsSize(cmp.Or(wanted[cleanupPolicy], copied[cleanupPolicy]), final.changes[rules.RetentionBytes])
	final.sizeChosen = chosen[rules.RetentionBytes] != ""
	return final, err
}

// checkChosenSize fails with a loss if the operator's own size limit would delete records at the cut-over.
func (im *Importer) checkChosenSize(ctx context.Context, topic string, final finalConfigs) error {
	if !final.limitsSize || !final.sizeChosen {
		return nil
	}
	largest, err := im.target.LargestPartition(ctx, topic)
	if err != nil {
		return err
	}
	chosen := final.changes[rules.RetentionBytes]
	needed := rules.KeepingAll(chosen, largest, largest) // the operator's limit counts Margay's bytes
	if needed == chosen {
		return nil
	}
	stop := lost(topic, "the chosen retention.bytes=%s would delete records that the source has: a partition takes %d bytes in Margay", chosen, largest)
	stop.Remedy = fmt.Sprintf("to keep them, set the copy's config %s%s=%s; %s", importapi.ChosenPrefix, rules.RetentionBytes, needed, stop.Remedy)
	return stop
}

// fitSize raises the source's size limit by the additional space that the source's records take in Margay.
func (im *Importer) fitSize(ctx context.Context, source *remote.Topic, final *finalConfigs) error {
	if !final.limitsSize || final.sizeChosen {
		return nil
	}
	wanted := final.changes[rules.RetentionBytes]
	if final.tiered {
		delete(final.changes, rules.RetentionBytes)
		final.sizeNote = fmt.Sprintf("gets no retention.bytes instead of %s, because its size in remote storage is unknown; set a limit yourself", wanted)
		return nil
	}
	largest, err := im.target.LargestPartition(ctx, source.Name)
	if err != nil {
		return err
	}
	// Samples give the ratio of the sizes, because the login may lack the permission to ask for the source's.
	sizes := Planned{Partitions: source.Partitions()}
	if err := im.measure(ctx, pair{name: source.Name, source: source}, nil, final.compresses, &sizes); err != nil {
		return err
	}
	inSource := largest
	if sizes.DiskBytes > sizes.Bytes {
		inSource = int64(float64(largest) * float64(sizes.Bytes) / float64(sizes.DiskBytes))
	}
	if needed := rules.KeepingAll(wanted, largest, inSource); needed != wanted {
		final.changes[rules.RetentionBytes] = needed
		final.sizeNote = fmt.Sprintf("gets retention.bytes=%s instead of %s, which would delete records sooner than the source; lower it once the imported ones have been read", needed, wanted)
	}
	return nil
}

func (im *Importer) reportConfigs(topic string, final finalConfigs) {
	im.reportRefused(topic, final.refused)
	if final.sizeNote != "" {
		im.warn(topic, "%s", final.sizeNote)
	}
	if len(final.others) > 0 {
		im.note(topic, "keeps %s", strings.Join(final.others, ", "))
	}
}
