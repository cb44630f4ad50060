package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/sdk/batch"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/api/streamapi"
	"github.com/varve-io/varve/services/internal/base/topicconfig"
	"github.com/varve-io/varve/services/internal/security/access"
)

// configResource is an object that has configs.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// configEdit is the changes that a request makes to one resource.
type configEdit struct {
	configResource
	changes []configChange
	replace bool // The configs that changes does not name return to their defaults.
}

// configChange changes one config. The zero operation sets it.
type configChange struct {
	name  string
	op    kmsg.IncrementalAlterConfigOp
	value *string
}

func (s *Server) alterConfigs(ctx context.Context, c *call, r *kmsg.AlterConfigsRequest) kmsg.Response {
	edits := make([]configEdit, len(r.Resources))
	for i, resource := range r.Resources {
		edits[i] = configEdit{configResource: configResource{resource.ResourceType, resource.ResourceName}, replace: true}
		for _, config := range resource.Configs {
			edits[i].changes = append(edits[i].changes, configChange{name: config.Name, value: config.Value})
		}
	}
	response := kmsg.NewPtrAlterConfigsResponse()
	response.Resources = s.editConfigs(ctx, c, "kafka.AlterConfigs", edits, r.ValidateOnly)
	return response
}

func (s *Server) incrementalAlterConfigs(ctx context.Context, c *call, r *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	edits := make([]configEdit, len(r.Resources))
	for i, resource := range r.Resources {
		edits[i].configResource = configResource{resource.ResourceType, resource.ResourceName}
		for _, config := range resource.Configs {
			edits[i].changes = append(edits[i].changes, configChange{config.Name, config.Op, config.Value})
		}
	}
	response := kmsg.NewPtrIncrementalAlterConfigsResponse()
	for _, out := range s.editConfigs(ctx, c, "kafka.IncrementalAlterConfigs", edits, r.ValidateOnly) {
		response.Resources = append(response.Resources, kmsg.IncrementalAlterConfigsResponseResource(out))
	}
	return response
}

// editConfigs applies each edit wholly or not at all.
func (s *Server) editConfigs(ctx context.Context, c *call, operation string, edits []configEdit, dryRun bool) []kmsg.AlterConfigsResponseResource {
	ctx, cancel := adminContext(ctx, 0)
	defer cancel()
	edits, repeated := refuseRepeats(edits, func(e configEdit) configResource { return e.configResource })
	out, special := make([]kmsg.AlterConfigsResponseResource, len(edits)), adminCodes(CodeInvalidConfig)
	c.administer(len(edits), func(i int) {
		ctx, e, err := access.Separately(ctx), &edits[i], repeated[i]
		if err == nil {
			err = s.editResource(ctx, c, e, dryRun)
		}
		err = api.Conclude(ctx, operation, err)
		out[i] = kmsg.AlterConfigsResponseResource{ResourceType: e.kind, ResourceName: e.name, ErrorCode: c.code(err, special), ErrorMessage: message(err)}
	})
	return out
}

func (s *Server) editResource(ctx context.Context, c *call, e *configEdit, dryRun bool) error {
	if e.kind != kmsg.ConfigResourceTypeTopic {
		return refuse(CodeInvalidRequest, "only the configs of topics can be changed: set their defaults with `varve namespace update`")
	}
	ref, err := c.stream(e.name)
	if err != nil {
		return refuse(CodeUnknownTopicOrPartition, "%v", err)
	}
	if names, _ := refuseRepeats(e.changes, func(ch configChange) string { return ch.name }); len(names) < len(e.changes) {
		return refuse(CodeInvalidRequest, "the request names a config of topic %s more than once", e.name)
	}
	var current api.Stream
	if e.replace {
		if current, err = s.existingTopic(ctx, c, e.name); err != nil {
			return err
		}
	}
	change := func(config api.StreamConfig) (api.StreamConfig, error) {
		config, err := s.applyKeepingRetention(e, current, config)
		if err != nil {
			return config, err
		}
		return fitBatchLimit(config), nil
	}
	// Kafka's clients cannot confirm, so a retention that they name applies as it does in Kafka.
	_, err = s.api.Streams.Reconfigure(ctx, c.caller, streamapi.ReconfigureRequest{Stream: ref, Change: change, DryRun: dryRun, Confirm: e.namesRetention()})
	if errors.Is(err, meta.ErrUnconfirmed) {
		return fmt.Errorf("%w: name retention.ms or retention.bytes in the request to confirm", err)
	}
	return err
}

// fitBatchLimit lowers max.message.bytes to what the cluster can store.
func fitBatchLimit(c api.StreamConfig) api.StreamConfig {
	c.MaxBatchBytes = min(c.MaxBatchBytes, batch.MaxRaw)
	return c
}

// apply returns the settings of a topic's stream after the edit.
func (e *configEdit) apply(c api.StreamConfig) (api.StreamConfig, error) {
	configs := topicconfig.Of(c)
	if e.replace { // A tool that knows only Kafka's configs must not reset Varve's own.
		maps.DeleteFunc(configs, func(name, _ string) bool { return name != topicconfig.KafkaRules })
	}
	for _, ch := range e.changes {
		if ch.value == nil && ch.op != kmsg.IncrementalAlterConfigOpDelete {
			return c, refuse(CodeInvalidRequest, "config %.200q has no value", ch.name)
		}
		if err := changeConfig(configs, ch); err != nil {
			return c, err
		}
	}
	if err := configs.CheckLags(); err != nil {
		return c, err
	}
	next := configs.ApplyTo(c)
	if next.Compact == c.Compact {
		return next, nil
	}
	// Tables of earlier releases are not marked. They have no topic configs.
	if c.Table || c.Compact && !c.ConfiguredByKafka() && !c.CompactionChanged {
		return c, refuse(CodeInvalidConfig, "compaction cannot be turned off for topic %s, which may be a table: keep compact in its cleanup.policy", e.name)
	}
	if !e.names(topicconfig.CleanupPolicy) {
		return c, refuse(CodeInvalidConfig, "the request would turn off the compaction of topic %s: name its cleanup.policy", e.name)
	}
	next.CompactionChanged, next.KeysMoved, next.IndexBytes = true, false, 0
	return next, nil
}

// changeConfig checks and makes one change.
func changeConfig(t topicconfig.Configs, ch configChange) error {
	if ch.op == kmsg.IncrementalAlterConfigOpDelete {
		delete(t, ch.name)
		return nil
	}
	k, err := topicconfig.Find(ch.name)
	if err != nil {
		return err
	}
	if ch.value == nil {
		return refuse(CodeInvalidConfig, "config %s has no value", k.Name)
	}
	text, err := k.Canonical(*ch.value)
	if err == nil && ch.op != kmsg.IncrementalAlterConfigOpSet {
		text, err = combineList(t, k, ch.op, text)
	}
	if err == nil {
		t[k.Name] = text
	}
	return err
}

// combineList returns the value of a list after items are appended to it or subtracted from it.
func combineList(t topicconfig.Configs, k *topicconfig.Key, op kmsg.IncrementalAlterConfigOp, items string) (string, error) {
	if op != kmsg.IncrementalAlterConfigOpAppend && op != kmsg.IncrementalAlterConfigOpSubtract {
		return "", refuse(CodeInvalidRequest, "operation %d on config %s is not known", op, k.Name)
	}
	if k.Type != kmsg.ConfigTypeList {
		return "", refuse(CodeInvalidConfig, "config %s is not a list: it can only be set or deleted", k.Name)
	}
	current, ok := t[k.Name]
	if !ok {
		current = *k.Default
	}
	if op == kmsg.IncrementalAlterConfigOpAppend {
		return k.Canonical(current + "," + items)
	}
	removed := topicconfig.SplitList(items)
	return strings.Join(slices.DeleteFunc(topicconfig.SplitList(current), func(item string) bool { return slices.Contains(removed, item) }), ","), nil
}
