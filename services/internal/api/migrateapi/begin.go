package migrateapi

import (
	"context"
	"errors"

	"github.com/varve-io/varve/meta"
	"github.com/varve-io/varve/meta/catalog"
	"github.com/varve-io/varve/services/internal/api"
	"github.com/varve-io/varve/services/internal/base/topicconfig"
	"github.com/varve-io/varve/services/internal/security/access"
)

// maxSourceID bounds the ids of a cluster and of a topic.
const maxSourceID = 200

// BeginRequest describes a topic as it is now.
type BeginRequest struct {
	Stream          string
	Source, TopicID string
	Shards          uint32
	Configs         map[string]string // All effective ones.
	// Restart, unless it is 0, is the incarnation of an unfinished copy that is to be deleted and begun again.
	Restart meta.Incarnation
	DryRun  bool
	// MustExist refuses to begin a copy unless the stream is one already.
	MustExist bool
	// UnlessDeleted refuses to begin a copy that may bring back a promoted one which was deleted.
	UnlessDeleted bool
}

// want returns the stream that a new copy is.
func (r *BeginRequest) want(name meta.StreamName) (catalog.CreateStream, error) {
	if r.Source == "" || max(len(r.Source), len(r.TopicID)) > maxSourceID {
		return catalog.CreateStream{}, meta.Invalidf("the id of the source must have 1 to %d bytes, and that of the topic at most as many", maxSourceID)
	}
	if r.Shards == 0 || r.Shards > meta.ShardLimit {
		return catalog.CreateStream{}, meta.Invalidf("stream %s cannot have %d shards: use 1 to %d", name, r.Shards, meta.ShardLimit)
	}
	config, _, err := topicconfig.FromKafka(r.Configs)
	if err != nil {
		return catalog.CreateStream{}, meta.Invalidf("the configs of stream %s: %v", name, err)
	}
	config.CompactionChanged = true // Readers then expect gaps.
	config.Migration = catalog.MigrationConfig{Source: r.Source, TopicID: r.TopicID}
	return catalog.CreateStream{Name: name, Shards: r.Shards, Config: config, Filling: true}, nil
}

// Begin creates the copy of a topic, or gives an existing one the topic's present settings and partitions. A stream that
// was never used is replaced. A copy of an earlier topic with that name is returned as it is.
//
// A dry run changes nothing, and returns a copy without an incarnation if there is none yet.
func (s Copies) Begin(ctx context.Context, by api.Caller, r BeginRequest) (Copy, error) {
	name, _, err := s.authorizeCopy(ctx, by, api.StreamRef{Name: r.Stream})
	if err != nil {
		return Copy{}, err
	}
	want, err := r.want(name)
	if err != nil {
		return Copy{}, err
	}
	if err := want.Validate(); err != nil {
		return Copy{}, err
	}
	existing, err := s.migrations.Read(ctx, name)
	absent := errors.Is(err, meta.ErrNotFound)
	if r.MustExist && (absent || err == nil && !isCopy(existing.Stream)) {
		return Copy{}, meta.Errorf(meta.ErrNotFound, "the copy %s was deleted, or discarded by a restore: to copy it again, start `varve migrate copy` again", name)
	}
	if r.UnlessDeleted && (absent || err == nil && !isCopy(existing.Stream)) {
		if err := s.refuseDeleted(ctx, name); err != nil {
			return Copy{}, err
		}
	}
	if absent {
		return s.create(ctx, want, r.DryRun)
	}
	if err != nil {
		return Copy{}, err
	}
	if !isCopy(existing.Stream) || existing.Stream.Incarnation == r.Restart {
		if err := existing.CheckReplaceable(); err != nil {
			return Copy{}, err
		}
		want.Replace = existing.Stream.Incarnation
		return s.create(ctx, want, r.DryRun)
	}
	return s.follow(ctx, Copy{existing}, want, r.DryRun)
}

// refuseDeleted implements [BeginRequest.UnlessDeleted].
func (s Copies) refuseDeleted(ctx context.Context, name meta.StreamName) error {
	deleted, err := s.migrations.WasDeleted(ctx, name)
	if err != nil {
		return err
	}
	if deleted {
		return meta.Errorf(meta.ErrDeleted, "stream %s was deleted", name)
	}
	return nil
}

// authorizeCopy authorizes an operation that decides which records a stream has.
func (s Copies) authorizeCopy(ctx context.Context, by api.Caller, ref api.StreamRef) (meta.StreamName, meta.Incarnation, error) {
	name, want, err := s.core.AuthorizeStream(ctx, by, access.Append, ref)
	if err != nil {
		return name, want, err
	}
	return name, want, s.core.Authorize(ctx, by, access.Action{Verb: access.Manage, Namespace: name.Namespace, Stream: name.Name})
}

func (s Copies) create(ctx context.Context, want catalog.CreateStream, dryRun bool) (Copy, error) {
	if _, err := s.core.Broker.Streams().Namespace(ctx, want.Name.Namespace); errors.Is(err, meta.ErrNotFound) {
		return Copy{}, meta.Errorf(meta.ErrNotFound, "namespace %[1]s does not exist: create it with `varve namespace create %[1]s`", want.Name.Namespace)
	} else if err != nil {
		return Copy{}, err
	}
	if dryRun {
		access.OnlyReads(ctx)
		return Copy{catalog.StreamShards{Stream: catalog.StreamRow{Name: want.Name, Shards: want.Shards, Config: want.Config}}}, nil
	}
	access.Changes(ctx, want.Name.String())
	_, err := s.core.CreateStream(ctx, want, false)
	if errors.Is(err, meta.ErrExists) {
		return Copy{}, meta.Errorf(meta.ErrConflict, "stream %s was created or used at the same time: try again", want.Name)
	}
	if err != nil {
		return Copy{}, err
	}
	s.core.Broker.Streams().Forget(want.Name)
	return s.read(ctx, want.Name, 0)
}

func (s Copies) follow(ctx context.Context, c Copy, want catalog.CreateStream, dryRun bool) (Copy, error) {
	was, now := c.Stream.Config.Migration, want.Config.Migration
	if was.Source != now.Source {
		return Copy{}, meta.Errorf(meta.ErrExists, "stream %s is a copy from the Kafka cluster %s, and not from %s: delete it, or copy into another namespace", want.Name, was.Source, now.Source)
	}
	recreated := was.TopicID != "" && was.TopicID != now.TopicID
	if dryRun || recreated || c.State() != Copying {
		access.OnlyReads(ctx)
		return c, nil
	}
	if err := s.migrations.Follow(ctx, c.Stream, want.Config, want.Shards); err != nil {
		return Copy{}, err
	}
	followed, err := s.read(ctx, want.Name, 0)
	if followed.Stream.Revision == c.Stream.Revision {
		access.OnlyReads(ctx)
	} else {
		access.Changes(ctx, want.Name.String())
	}
	return followed, err
}
