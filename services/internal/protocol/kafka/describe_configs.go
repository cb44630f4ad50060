package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/topicconfig"
)

type (
	describedConfig = kmsg.DescribeConfigsResponseResourceConfig
	configSynonym   = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym
)

func (s *Server) describeConfigs(ctx context.Context, c *call, r *kmsg.DescribeConfigsRequest) kmsg.Response {
	ctx, cancel := adminContext(ctx, 0)
	defer cancel()
	response := kmsg.NewPtrDescribeConfigsResponse()
	response.Resources = make([]kmsg.DescribeConfigsResponseResource, len(r.Resources))
	c.administer(len(r.Resources), func(i int) {
		resource, out, special := &r.Resources[i], &response.Resources[i], adminCodes(CodeInvalidRequest)
		if resource.ResourceType != kmsg.ConfigResourceTypeTopic {
			special = clusterCodes()
		}
		configs, err := s.describeResource(ctx, c, configResource{resource.ResourceType, resource.ResourceName})
		if len(resource.ConfigNames) > 0 {
			configs = slices.Clone(slices.DeleteFunc(configs, func(d describedConfig) bool { return !slices.Contains(resource.ConfigNames, d.Name) }))
		}
		if err == nil {
			err = reserveConfigs(c, configs, r.IncludeSynonyms)
		}
		out.ResourceType, out.ResourceName = resource.ResourceType, resource.ResourceName
		if out.ErrorCode, out.ErrorMessage = c.code(err, special), message(err); err == nil {
			out.Configs = configs
		}
	})
	return response
}

// reserveConfigs takes the memory for configs in a response, which is far larger than its request.
// It drops their synonyms unless they are wanted.
func reserveConfigs(c *call, configs []describedConfig, synonyms bool) error {
	const overhead = 128 // Of an entry in memory, and of its name once it is encoded.
	size := 0
	for i := range configs {
		entries := 1 + len(configs[i].ConfigSynonyms)
		if !synonyms {
			configs[i].ConfigSynonyms, entries = nil, 1
		}
		size += entries * (overhead + len(*configs[i].Value))
	}
	if !c.reserve(int64(size)) {
		return &meta.Throttled{RetryAfter: time.Second, Why: "the configs do not fit into the broker's memory for requests; ask for fewer topics at once"}
	}
	return nil
}

func (s *Server) describeResource(ctx context.Context, c *call, r configResource) ([]describedConfig, error) {
	switch r.kind {
	case kmsg.ConfigResourceTypeTopic:
		ref, err := c.stream(r.name)
		if err != nil {
			return nil, err
		}
		st, err := s.api.Streams.Get(ctx, c.caller, ref.Name)
		if err != nil {
			return nil, err
		}
		return s.configDefaults(st.Namespace).ofTopic(st.Config), nil
	case kmsg.ConfigResourceTypeBroker:
		return s.describeBroker(ctx, c, r.name)
	}
	return nil, refuse(CodeInvalidRequest, "resources of type %d have no configs: only topics and brokers do", r.kind)
}

// describeBroker returns the configs of this broker. The empty name stands for all brokers, and has
// only the configs that the namespace sets.
func (s *Server) describeBroker(ctx context.Context, c *call, name string) ([]describedConfig, error) {
	ns, err := s.api.Streams.Defaults(ctx, c.caller, c.namespace)
	if err != nil && !errors.Is(err, meta.ErrNotFound) { // A broker has configs even if the namespace is missing.
		return nil, err
	}
	id := strconv.Itoa(int(s.nodeID(s.api.BrokerID())))
	configs := s.configDefaults(ns).ofBroker(id)
	switch name {
	case id:
		return configs, nil
	case "":
		return slices.DeleteFunc(configs, func(d describedConfig) bool { return d.Source != kmsg.ConfigSourceDynamicDefaultBrokerConfig }), nil
	}
	return nil, refuse(CodeInvalidRequest, "this is broker %s: ask broker %.200q itself for its configs", id, name)
}

// configDefaults holds the layers below a topic's own configs. A namespace has the role of Kafka's
// dynamic defaults for all brokers, and the server's flags that of a broker's static configs.
type configDefaults struct {
	namespace catalog.NamespaceConfig
	server    api.StreamConfig
	replicas  int
}

func (s *Server) configDefaults(ns catalog.NamespaceConfig) configDefaults {
	return configDefaults{ns, s.api.StreamDefaults(), s.api.ReplicationFactor()}
}

// ofTopic returns every config of a topic.
func (d configDefaults) ofTopic(c api.StreamConfig) []describedConfig {
	if c.Compact { // It inherits no retention.
		d.namespace.Defaults.RetentionAge, d.namespace.Defaults.RetentionBytes = 0, 0
		d.server.RetentionAge, d.server.RetentionBytes = 0, 0
		// A maximum lag lowers the default of the minimum.
		d.server.CompactionLag = api.StreamConfig{Compact: true, Properties: c.Properties}.Over(d.server).CompactionLag
	}
	var out []describedConfig
	own := topicconfig.Of(c)
	for k := range topicconfig.Keys() {
		layers := d.layers(k)
		if text, ok := own[k.Name]; ok {
			layers = slices.Insert(layers, 0, configSynonym{Name: k.Name, Value: &text, Source: sourceOfOwn(k)})
		}
		if len(layers) > 0 {
			out = append(out, describeLayers(k.Name, k.Type, layers))
		}
	}
	return out
}

// sourceOfOwn returns the source of a config that a topic sets. Tools copy the dynamic configs of a topic to
// other clusters, and delete those that they have not set. Neither must happen to Varve's own config.
func sourceOfOwn(k *topicconfig.Key) kmsg.ConfigSource {
	if k.Name == topicconfig.KafkaRules {
		return kmsg.ConfigSourceStaticBrokerConfig
	}
	return kmsg.ConfigSourceDynamicTopicConfig
}

// ofBroker returns the defaults of topics under their names in a broker, and the few other configs
// that tools read. All are read-only.
func (d configDefaults) ofBroker(id string) (out []describedConfig) {
	add := func(name string, kind kmsg.ConfigType, value string, source kmsg.ConfigSource) {
		out = append(out, describeLayers(name, kind, []configSynonym{{Name: name, Value: &value, Source: source}}))
	}
	sourceIf := func(namespaceSets bool) kmsg.ConfigSource {
		if namespaceSets {
			return kmsg.ConfigSourceDynamicDefaultBrokerConfig
		}
		return kmsg.ConfigSourceDefaultConfig
	}
	ns := d.namespace
	add("auto.create.topics.enable", kmsg.ConfigTypeBoolean, strconv.FormatBool(ns.CreateOnAppend), sourceIf(ns.CreateOnAppend))
	add("num.partitions", kmsg.ConfigTypeInt, strconv.Itoa(int(max(ns.Shards, 1))), sourceIf(ns.Shards != 0))
	add("default.replication.factor", kmsg.ConfigTypeInt, strconv.Itoa(d.replicas), kmsg.ConfigSourceStaticBrokerConfig)
	add("delete.topic.enable", kmsg.ConfigTypeBoolean, "true", kmsg.ConfigSourceDefaultConfig)
	add("broker.id", kmsg.ConfigTypeInt, id, kmsg.ConfigSourceStaticBrokerConfig)
	add("node.id", kmsg.ConfigTypeInt, id, kmsg.ConfigSourceStaticBrokerConfig)
	for k := range topicconfig.Keys() {
		if k.BrokerName != "" {
			out = append(out, describeLayers(k.BrokerName, k.Type, d.layers(k)))
		}
	}
	for i := range out {
		out[i].ReadOnly = true
	}
	return out
}

// layers returns the defaults of a config, starting with the one in effect.
func (d configDefaults) layers(k *topicconfig.Key) (out []configSynonym) {
	if k.Default == nil {
		return nil
	}
	add := func(value string, source kmsg.ConfigSource) {
		out = append(out, configSynonym{Name: cmp.Or(k.BrokerName, k.Name), Value: &value, Source: source})
	}
	if value, ok := k.ValueIn(d.namespace.Defaults); ok {
		add(value, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
	}
	if value, ok := k.ValueIn(d.server); ok && value != *k.Default {
		add(value, kmsg.ConfigSourceStaticBrokerConfig)
	}
	if majority := d.replicas/2 + 1; k.Name == topicconfig.MinInSyncReplicas && majority > 1 {
		add(strconv.Itoa(majority), kmsg.ConfigSourceStaticBrokerConfig)
	}
	add(*k.Default, kmsg.ConfigSourceDefaultConfig)
	return out
}

func describeLayers(name string, kind kmsg.ConfigType, layers []configSynonym) describedConfig {
	top := layers[0]
	return describedConfig{
		Name: name, Value: top.Value, ConfigType: kind, ConfigSynonyms: layers,
		Source: top.Source, IsDefault: top.Source == kmsg.ConfigSourceDefaultConfig,
	}
}
