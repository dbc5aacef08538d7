// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

// retentionConfigs are off until the cut-over. Margay stores records in other sizes and counts their age
// from the import, so its retention could delete what the source still has.
var retentionConfigs = []string{rules.RetentionBytes, rules.RetentionMs}

// chosenIn returns the values for the cut-over that a copy's configs hold.
func chosenIn(copied remote.Configs) remote.Configs {
	chosen := remote.Configs{}
	for _, name := range importapi.CutOverConfigs() {
		if value, found := copied[importapi.ChosenPrefix+name]; found {
			chosen[name] = value
		}
	}
	return chosen
}

// Shape is what the operator chooses for new copies.
type Shape struct {
	Replicas int               // zero for Margay's default
	Configs  map[string]string // they replace the source's
}

// RefusedConfig is a config of the source that Margay does not accept.
type RefusedConfig struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Reason string `json:"reason"`
}

// design returns the copy that a topic gets, with its retention as after the cut-over. It changes nothing.
func (im *Importer) design(ctx context.Context, p pair, shape Shape) (remote.NewTopic, []RefusedConfig, error) {
	wanted, err := configsOf(ctx, im.source, p.name)
	if err != nil {
		return remote.NewTopic{}, nil, err
	}
	maps.Copy(wanted, rules.AtCutOver(wanted, shape.Configs))
	// A source that is a Margay may be importing the topic itself.
	maps.DeleteFunc(wanted, func(name, _ string) bool { return strings.HasPrefix(name, importapi.ChosenPrefix) })
	topic := remote.NewTopic{Name: p.name, Partitions: p.source.Partitions(), Replicas: shape.Replicas}
	topic.Configs = remote.Configs{importapi.SourceConfig: p.identity}
	if policy, known := wanted[cleanupPolicy]; known {
		topic.Configs[cleanupPolicy] = policy
	}
	maps.Copy(topic.Configs, shape.Configs)
	defaults, err := im.target.Create(ctx, topic, true)
	if err != nil {
		return topic, nil, err
	}
	topic.Replicas = defaults.Replicas
	maps.DeleteFunc(wanted, func(name, value string) bool {
		_, chosen := topic.Configs[name]
		fallback, known := defaults.Configs[name]
		return chosen || (known && fallback == value)
	})
	refused, err := addAccepted(topic.Configs, wanted, func(configs remote.Configs) error {
		_, err := im.target.Create(ctx, remote.NewTopic{Name: topic.Name, Partitions: topic.Partitions, Replicas: topic.Replicas, Configs: configs}, true)
		return err
	})
	return topic, refused, err
}

func configsOf(ctx context.Context, c *remote.Cluster, topic string) (remote.Configs, error) {
	all, err := c.Configs(ctx, []string{topic})
	if err != nil {
		return nil, err
	}
	return all[topic].Configs, all[topic].Err
}

// addAccepted adds to configs those of wanted that pass validate, and returns the others. Margay names only
// one refused config at a time.
func addAccepted(configs, wanted remote.Configs, validate func(remote.Configs) error) (refused []RefusedConfig, _ error) {
	all := maps.Clone(configs)
	maps.Copy(all, wanted)
	if err := validate(all); !remote.HasCode(err, kerr.InvalidConfig.Code, kerr.PolicyViolation.Code) {
		maps.Copy(configs, wanted)
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		configs[name] = wanted[name]
		switch err := validate(configs); {
		case remote.HasCode(err, kerr.InvalidConfig.Code, kerr.PolicyViolation.Code):
			delete(configs, name)
			reason := strings.TrimPrefix(remote.Reason(err), name+"="+wanted[name]+": ")
			refused = append(refused, RefusedConfig{name, wanted[name], reason})
		case err != nil:
			return nil, err
		}
	}
	return refused, nil
}

// create creates a topic's copy.
func (im *Importer) create(ctx context.Context, p pair, shape Shape) error {
	topic, refused, err := im.design(ctx, p, shape)
	if err == nil {
		for _, name := range retentionConfigs {
			topic.Configs[name] = rules.NoLimit
		}
		for _, name := range importapi.CutOverConfigs() { // the cut-over is another process
			if value, chosen := shape.Configs[name]; chosen {
				topic.Configs[importapi.ChosenPrefix+name] = value
			}
		}
		topic.Configs[importapi.StartingConfig] = "true"
		_, err = im.target.Create(ctx, topic, false)
	}
	if remote.HasCode(err, kerr.TopicAlreadyExists.Code) { // no refusal: the next listing shows what it is
		return errors.New("the topic exists in Margay, but is not listed there")
	}
	if err != nil {
		return err
	}
	im.note(p.name, "created, with %s", count(topic.Partitions, "partition"))
	im.reportRefused(p.name, refused)
	return nil
}

// warnOfShape reports each choice of the operator that a copy does not have.
func (im *Importer) warnOfShape(ctx context.Context, p pair, shape Shape) error {
	if len(shape.Configs) > 0 {
		copied, err := configsOf(ctx, im.target.Cluster, p.name)
		if err != nil {
			return err
		}
		for _, name := range importapi.CutOverConfigs() { // their present values do not outlast the cut-over
			delete(copied, name)
		}
		maps.Copy(copied, chosenIn(copied))
		for _, name := range slices.Sorted(maps.Keys(shape.Configs)) {
			if !strings.EqualFold(copied[name], strings.ReplaceAll(shape.Configs[name], " ", "")) {
				im.warn(p.name, "--topic-config %s=%s is not applied, because the copy exists already; delete it in Margay to import it again", name, shape.Configs[name])
			}
		}
	}
	im.warnOfReplicas(p.name, p.copy.Replicas, shape)
	return nil
}

func (im *Importer) warnOfReplicas(topic string, replicas int, shape Shape) {
	if shape.Replicas > 0 && replicas != shape.Replicas {
		im.warn(topic, "%s instead of %d: --replicas applies only to a new copy, and developer mode lowers it to the number of brokers", count(replicas, "replica"), shape.Replicas)
	}
}

func (im *Importer) reportRefused(topic string, refused []RefusedConfig) {
	for _, r := range refused {
		im.warn(topic, "%s=%s is not copied: %s", r.Name, r.Value, r.Reason)
	}
}

// grow gives a copy the source's number of partitions.
func (im *Importer) grow(ctx context.Context, p pair) error {
	err := im.target.Grow(ctx, p.name, p.source.Partitions())
	if remote.HasCode(err, kerr.InvalidPartitions.Code) { // no refusal: it may have grown since the listing
		return errors.New(err.Error())
	}
	if err == nil {
		im.note(p.name, "grown to %s", count(p.source.Partitions(), "partition"))
	}
	return err
}
