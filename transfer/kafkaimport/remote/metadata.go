// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// routeAge is how long a topic's metadata serves new routes. After a failure, all partitions ask at once.
const routeAge = 250 * time.Millisecond

// Topic is a topic's metadata. It is not modified.
type Topic struct {
	Name     string
	ID       [16]byte // zero before Kafka 2.8
	Internal bool
	Replicas int   // replicas of the first partition
	Err      error // why the broker could not describe the partitions

	leaders []leader // by partition
	loaded  time.Time
}

type leader struct{ broker, epoch int32 }

// Partitions returns their number.
func (t *Topic) Partitions() int { return len(t.leaders) }

// Partition names a partition.
type Partition struct {
	Topic string
	Index int32
}

func (p Partition) String() string { return fmt.Sprintf("%s/%d", p.Topic, p.Index) }

// Route is a partition with its leader at some time.
type Route struct {
	Partition
	TopicID [16]byte

	leader int32
	epoch  int32 // -1 if it is not checked
}

// Catalog lists a cluster's topics.
type Catalog struct {
	ClusterID string
	Topics    map[string]*Topic
}

// Catalog returns all topics that the login may describe.
func (c *Cluster) Catalog(ctx context.Context) (Catalog, error) {
	catalog, err := c.load(ctx, nil)
	return catalog, c.failed("list topics", err)
}

func (c *Cluster) load(ctx context.Context, only []kmsg.MetadataRequestTopic) (Catalog, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics, request.AllowAutoTopicCreation = only, false
	response, err := request.RequestWith(ctx, c.client)
	if err != nil {
		return Catalog{}, err
	}
	catalog := Catalog{Topics: map[string]*Topic{}}
	if response.ClusterID != nil {
		catalog.ClusterID = *response.ClusterID
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, described := range response.Topics {
		if described.Topic == nil {
			continue
		}
		t := &Topic{Name: *described.Topic, ID: described.TopicID, Internal: described.IsInternal, Err: kerr.ErrorForCode(described.ErrorCode), loaded: time.Now()}
		t.leaders = make([]leader, len(described.Partitions))
		for _, p := range described.Partitions {
			if p.Partition < 0 || int(p.Partition) >= len(t.leaders) {
				t.Err = kerr.LeaderNotAvailable // the broker knows only some of the partitions
				break
			}
			t.leaders[p.Partition] = leader{p.Leader, p.LeaderEpoch}
			t.Replicas = cmp.Or(t.Replicas, len(p.Replicas))
		}
		catalog.Topics[t.Name], c.topics[t.Name] = t, t
	}
	return catalog, nil
}

func (c *Cluster) cached(topic string) *Topic {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.topics[topic]
}

// Locate returns a partition's current route.
func (c *Cluster) Locate(ctx context.Context, p Partition) (Route, error) {
	if t := c.cached(p.Topic); t == nil || time.Since(t.loaded) > routeAge {
		_, err, _ := c.refreshing.Do(p.Topic, func() (any, error) { return c.load(ctx, []kmsg.MetadataRequestTopic{{Topic: &p.Topic}}) })
		if err != nil {
			return Route{}, c.failed("find the leader of "+p.String(), err)
		}
	}
	route, err := c.LastRoute(p)
	return route, c.failed("find the leader of "+p.String(), err)
}

// LastRoute returns a partition's route in the latest metadata, without a request.
func (c *Cluster) LastRoute(p Partition) (Route, error) {
	switch t := c.cached(p.Topic); {
	case t != nil && t.Err != nil:
		return Route{}, t.Err
	case t == nil || int(p.Index) >= len(t.leaders):
		return Route{}, kerr.UnknownTopicOrPartition
	case t.leaders[p.Index].broker < 0:
		return Route{}, kerr.LeaderNotAvailable
	case c.checksEpochs:
		return Route{p, t.ID, t.leaders[p.Index].broker, t.leaders[p.Index].epoch}, nil
	default:
		return Route{p, t.ID, t.leaders[p.Index].broker, -1}, nil
	}
}

// ask sends a request to one broker.
func ask(ctx context.Context, client *kgo.Client, broker int32, request kmsg.Request) (kmsg.Response, error) {
	response, err := client.Broker(int(broker)).Request(ctx, request)
	if err != nil { // the broker may have a new address, which this client learns only from metadata
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, _ = client.Request(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}) // err is what counts
	}
	return response, err
}
