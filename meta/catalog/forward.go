package catalog

import (
	"context"
	"iter"
	"time"

	"github.com/varve-io/varve/meta"
)

// These methods remain until their callers use the handles.

// NoteUndeletedQueues is [Undeletes.NotePausedQueues].
func (c *Catalog) NoteUndeletedQueues(ctx context.Context) error {
	return c.Undeletes().NotePausedQueues(ctx)
}

// UndeletedQueues is [Undeletes.QueuesPausedAt].
func (c *Catalog) UndeletedQueues(ctx context.Context) (time.Time, error) {
	return c.Undeletes().QueuesPausedAt(ctx)
}

// BucketState is [BucketClaim.State].
func (c *Catalog) BucketState(ctx context.Context) (state BucketState, err error) {
	return c.BucketClaim().State(ctx)
}

// ReserveClaim is [BucketClaim.Reserve].
func (c *Catalog) ReserveClaim(ctx context.Context, asking meta.BrokerID) (meta.BrokerID, error) {
	return c.BucketClaim().Reserve(ctx, asking)
}

// ReleaseClaim is [BucketClaim.Release].
func (c *Catalog) ReleaseClaim(ctx context.Context, claimant meta.BrokerID) error {
	return c.BucketClaim().Release(ctx, claimant)
}

// NoteClaimed is [BucketClaim.NoteWritten].
func (c *Catalog) NoteClaimed(ctx context.Context, location string) error {
	return c.BucketClaim().NoteWritten(ctx, location)
}

// VerifiedTime is [Clock.Verified].
func (c *Catalog) VerifiedTime(ctx context.Context) (meta.Micros, error) {
	return c.Clock().Verified(ctx)
}

// NoteVerifiedTime is [Clock.NoteVerified].
func (c *Catalog) NoteVerifiedTime(ctx context.Context, t meta.Micros) error {
	return c.Clock().NoteVerified(ctx, t)
}

// NoteClockSteps is [Clock.NoteSteps].
func (c *Catalog) NoteClockSteps(ctx context.Context, reached meta.Micros, steps []ClockStep) error {
	return c.Clock().NoteSteps(ctx, reached, steps)
}

// ClockSteps is [Clock.Steps].
func (c *Catalog) ClockSteps(ctx context.Context, reached meta.Micros) ([]ClockStep, error) {
	return c.Clock().Steps(ctx, reached)
}

// Restored is [Restore.Finish].
func (c *Catalog) Restored(ctx context.Context) error {
	return c.Restore().Finish(ctx)
}

// Inherit is [Restore.Inherit].
func (c *Catalog) Inherit(ctx context.Context) error {
	return c.Restore().Inherit(ctx)
}

// Inherited is [Restore.Inherited].
func (c *Catalog) Inherited(ctx context.Context) (meta.Lineage, error) {
	return c.Restore().Inherited(ctx)
}

// RaiseFloor is [Restore.RaiseFloor].
func (c *Catalog) RaiseFloor(ctx context.Context, floor meta.Incarnation) error {
	return c.Restore().RaiseFloor(ctx, floor)
}

// RegisterCopy is [DataDirs.Register].
func (c *Catalog) RegisterCopy(ctx context.Context, report CopyRow) (Verdict, string, error) {
	return c.DataDirs().Register(ctx, report)
}

// NoteSynced is [DataDirs.NoteSynced].
func (c *Catalog) NoteSynced(ctx context.Context, report CopyRow) error {
	return c.DataDirs().NoteSynced(ctx, report)
}

// Copy is [DataDirs.Get].
func (c *Catalog) Copy(ctx context.Context, id meta.StorageID) (CopyRow, error) {
	return c.DataDirs().Get(ctx, id)
}

// DamagedShards is [DamageNotes.Shards].
func (c *Catalog) DamagedShards(ctx context.Context) ([]Damage, error) {
	return c.Damage().Shards(ctx)
}

// DamagedObjects is [DamageNotes.Objects].
func (c *Catalog) DamagedObjects(ctx context.Context) ([]Damage, error) {
	return c.Damage().Objects(ctx)
}

// ShardDamage is [DamageNotes.OfShard].
func (c *Catalog) ShardDamage(ctx context.Context, id meta.ShardID) (Damage, error) {
	return c.Damage().OfShard(ctx, id)
}

// NoteDamage is [DamageNotes.Note].
func (c *Catalog) NoteDamage(ctx context.Context, d Damage) error {
	return c.Damage().Note(ctx, d)
}

// ClearDamage is [DamageNotes.Clear].
func (c *Catalog) ClearDamage(ctx context.Context, d Damage) error {
	return c.Damage().Clear(ctx, d)
}

// Deadline is [Deadlines.Get].
func (c *Catalog) Deadline(ctx context.Context, row StreamRow) (meta.Micros, error) {
	return c.Deadlines().Get(ctx, row)
}

// Postpone is [Deadlines.Postpone].
func (c *Catalog) Postpone(ctx context.Context, row StreamRow, to meta.Micros) (meta.Micros, error) {
	return c.Deadlines().Postpone(ctx, row, to)
}

// AwaitDeadlines is [Deadlines.Await].
func (c *Catalog) AwaitDeadlines(ctx context.Context, after meta.Revision) error {
	return c.Deadlines().Await(ctx, after)
}

// Expire is [Deadlines.Expire].
func (c *Catalog) Expire(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation, now meta.Micros) (Deleted, error) {
	return c.Deadlines().Expire(ctx, n, incarnation, now)
}

// Campaign is [Elections.Campaign].
func (c *Catalog) Campaign(ctx context.Context, s *Session) (e Election, holder meta.BrokerID, won bool, err error) {
	return c.Elections().Campaign(ctx, s)
}

// Controller is [Elections.Controller].
func (c *Catalog) Controller(ctx context.Context) (meta.BrokerID, error) {
	return c.Elections().Controller(ctx)
}

// Resign is [Elections.Resign].
func (c *Catalog) Resign(ctx context.Context, e Election) error {
	return c.Elections().Resign(ctx, e)
}

// EachPurged is [PurgedNames.Each].
func (c *Catalog) EachPurged(ctx context.Context, at meta.Revision) iter.Seq2[meta.Tombstone, error] {
	return c.PurgedNames().Each(ctx, at)
}

// AddFeedBacklog is [FeedBacklogs.Add].
func (c *Catalog) AddFeedBacklog(ctx context.Context, b FeedBacklog) error {
	return c.FeedBacklogs().Add(ctx, b)
}

// FeedBacklogsAfter is [FeedBacklogs.After].
func (c *Catalog) FeedBacklogsAfter(ctx context.Context, last FeedBacklog, limit int) ([]FeedBacklog, error) {
	return c.FeedBacklogs().After(ctx, last, limit)
}

// RemoveFeedBacklog is [FeedBacklogs.Remove].
func (c *Catalog) RemoveFeedBacklog(ctx context.Context, b FeedBacklog) error {
	return c.FeedBacklogs().Remove(ctx, b)
}

// SetFeedPatterns is [Feeds.SetPatterns].
func (c *Catalog) SetFeedPatterns(ctx context.Context, feed StreamRow, to PatternChange) (StreamRow, error) {
	return c.Feeds().SetPatterns(ctx, feed, to)
}

// PauseFeed is [Feeds.Pause].
func (c *Catalog) PauseFeed(ctx context.Context, feed StreamRow, paused bool) (StreamRow, error) {
	return c.Feeds().Pause(ctx, feed, paused)
}

// AllFeedPurges is [Feeds.Purges].
func (c *Catalog) AllFeedPurges(ctx context.Context) (map[string]FeedPurges, error) {
	return c.Feeds().Purges(ctx)
}

// SetFeedPurges is [Feeds.SetPurges].
func (c *Catalog) SetFeedPurges(ctx context.Context, namespace string, row FeedPurges) error {
	return c.Feeds().SetPurges(ctx, namespace, row)
}

// PurgeRange is [PurgedNames.Revisions].
func (c *Catalog) PurgeRange(ctx context.Context, namespace string) (first, last meta.Revision, _ error) {
	return c.PurgedNames().Revisions(ctx, namespace)
}

// Purged is [PurgedNames.List].
func (c *Catalog) Purged(ctx context.Context, namespace string) (purged []meta.Tombstone, at meta.Revision, _ error) {
	return c.PurgedNames().List(ctx, namespace)
}

// WatchPurged is [PurgedNames.Watch].
func (c *Catalog) WatchPurged(ctx context.Context, after meta.Revision, changed func(meta.Tombstone)) error {
	return c.PurgedNames().Watch(ctx, after, changed)
}

// GarbageNotes is [Garbage.Notes].
func (c *Catalog) GarbageNotes(ctx context.Context) ([]GarbageNote, error) {
	return c.Garbage().Notes(ctx)
}

// NoteGarbage is [Garbage.Note].
func (c *Catalog) NoteGarbage(ctx context.Context, shards []meta.ShardID) error {
	return c.Garbage().Note(ctx, shards)
}

// HoldGarbage is [Garbage.Hold].
func (c *Catalog) HoldGarbage(ctx context.Context, id meta.ShardID, holder meta.BootNonce, known meta.Revision) (meta.Revision, error) {
	return c.Garbage().Hold(ctx, id, holder, known)
}

// ClearGarbage is [Garbage.Clear].
func (c *Catalog) ClearGarbage(ctx context.Context, id meta.ShardID, at meta.Revision) error {
	return c.Garbage().Clear(ctx, id, at)
}

// Audit is [Garbage.Audit].
func (c *Catalog) Audit(ctx context.Context) (Audit, error) {
	return c.Garbage().Audit(ctx)
}

// AdvanceAudit is [Garbage.AdvanceAudit].
func (c *Catalog) AdvanceAudit(ctx context.Context, a Audit, shards []meta.ShardID) error {
	return c.Garbage().AdvanceAudit(ctx, a, shards)
}

// RestartAudit is [Garbage.RestartAudit].
func (c *Catalog) RestartAudit(ctx context.Context) error {
	return c.Garbage().RestartAudit(ctx)
}

// Import is [Restore.Import].
func (c *Catalog) Import(ctx context.Context, e Export) error {
	return c.Restore().Import(ctx, e)
}

// JournalStream is [JournalWriter.AddStream].
func (c *Catalog) JournalStream(ctx context.Context, n meta.StreamName) error {
	return c.Journal().AddStream(ctx, n)
}

// JournalHead is [JournalWriter.Head].
func (c *Catalog) JournalHead(ctx context.Context) (head JournalHead, behind bool, err error) {
	return c.Journal().Head(ctx)
}

// WriteJournal is [JournalWriter.Write].
func (c *Catalog) WriteJournal(ctx context.Context, checkpoint bool, store func(JournalEntry) error) error {
	return c.Journal().Write(ctx, checkpoint, store)
}

// ExtendJournal is [JournalWriter.Extend].
func (c *Catalog) ExtendJournal(ctx context.Context, reach meta.Revision, store func(JournalEntry) error) error {
	return c.Journal().Extend(ctx, reach, store)
}

// AnnounceKafkaBroker is [KafkaBrokers.Announce].
func (c *Catalog) AnnounceKafkaBroker(ctx context.Context, b KafkaBroker) (KafkaBroker, error) {
	return c.KafkaBrokers().Announce(ctx, b)
}

// LeftOut is [LeftOutStreams.List].
func (c *Catalog) LeftOut(ctx context.Context) ([]LeftOut, error) {
	return c.LeftOutStreams().List(ctx)
}

// LeftOutWithPrefix is [LeftOutStreams.WithPrefix].
func (c *Catalog) LeftOutWithPrefix(ctx context.Context, prefix meta.StreamName) ([]LeftOut, error) {
	return c.LeftOutStreams().WithPrefix(ctx, prefix)
}

// LeftOutPage is [LeftOutStreams.Page].
func (c *Catalog) LeftOutPage(ctx context.Context, after string, limit int) (rows []LeftOut, next string, err error) {
	return c.LeftOutStreams().Page(ctx, after, limit)
}

// HasLeftOut is [LeftOutStreams.Any].
func (c *Catalog) HasLeftOut(ctx context.Context) (reserved, discarded bool, err error) {
	return c.LeftOutStreams().Any(ctx)
}

// ImportLeftOut is [LeftOutStreams.Import].
func (c *Catalog) ImportLeftOut(ctx context.Context, streams []LeftOut) error {
	return c.LeftOutStreams().Import(ctx, streams)
}

// AddLeftOut is [LeftOutStreams.Add].
func (c *Catalog) AddLeftOut(ctx context.Context, streams []LeftOut) error {
	return c.LeftOutStreams().Add(ctx, streams)
}

// Adopt is [LeftOutStreams.Adopt].
func (c *Catalog) Adopt(ctx context.Context, l LeftOut, s StreamShards) error {
	return c.LeftOutStreams().Adopt(ctx, l, s)
}

// DeleteLeftOut is [LeftOutStreams.Delete].
func (c *Catalog) DeleteLeftOut(ctx context.Context, l LeftOut, whole bool) error {
	return c.LeftOutStreams().Delete(ctx, l, whole)
}

// PackCuts is [Packs.Cuts].
func (c *Catalog) PackCuts(ctx context.Context) (cuts []PackCut, err error) {
	return c.Packs().Cuts(ctx)
}

// ClearPackCuts is [Packs.ClearCuts].
func (c *Catalog) ClearPackCuts(ctx context.Context, cuts []PackCut) error {
	return c.Packs().ClearCuts(ctx, cuts)
}

// PackRoot is [Packs.Root].
func (c *Catalog) PackRoot(ctx context.Context) (PackRoot, error) {
	return c.Packs().Root(ctx)
}

// InitPackRoot is [Packs.InitRoot].
func (c *Catalog) InitPackRoot(ctx context.Context, generation uint32, number uint64) error {
	return c.Packs().InitRoot(ctx, generation, number)
}

// PackState is [Packs.State].
func (c *Catalog) PackState(ctx context.Context) (s PackState, err error) {
	return c.Packs().State(ctx)
}

// CommitPackRoot is [Packs.CommitRoot].
func (c *Catalog) CommitPackRoot(ctx context.Context, s PackState, upload string) (PackRoot, error) {
	return c.Packs().CommitRoot(ctx, s, upload)
}

// RequestPackRound is [Packs.RequestRound].
func (c *Catalog) RequestPackRound(ctx context.Context) error {
	return c.Packs().RequestRound(ctx)
}

// AwaitPackRequest is [Packs.AwaitRequest].
func (c *Catalog) AwaitPackRequest(ctx context.Context, after meta.Revision) (next meta.Revision, requested bool, err error) {
	return c.Packs().AwaitRequest(ctx, after)
}

// PurgedThrough is [PurgedNames.Through].
func (c *Catalog) PurgedThrough(ctx context.Context, n meta.StreamName) (meta.Incarnation, error) {
	return c.PurgedNames().Through(ctx, n)
}

// NotePurged is [PurgedNames.Note].
func (c *Catalog) NotePurged(ctx context.Context, t meta.Tombstone) error {
	return c.PurgedNames().Note(ctx, t)
}

// ForgetPurged is [PurgedNames.Forget].
func (c *Catalog) ForgetPurged(ctx context.Context) error {
	return c.PurgedNames().Forget(ctx)
}

// Quota is [Quotas.Get].
func (c *Catalog) Quota(ctx context.Context, namespace string) (Quota, error) {
	return c.Quotas().Get(ctx, namespace)
}

// UpdateQuota is [Quotas.Update].
func (c *Catalog) UpdateQuota(ctx context.Context, namespace string, update func(*Quota)) (Quota, error) {
	return c.Quotas().Update(ctx, namespace, update)
}

// AwaitQuotas is [Quotas.Await].
func (c *Catalog) AwaitQuotas(ctx context.Context, after meta.Revision) error {
	return c.Quotas().Await(ctx, after)
}

// RecentUsage is [Quotas.RecentUsage].
func (c *Catalog) RecentUsage(ctx context.Context, namespace string) (Usage, error) {
	return c.Quotas().RecentUsage(ctx, namespace)
}

// Unconfirmed is [Restore.Unconfirmed].
func (c *Catalog) Unconfirmed(ctx context.Context) (string, error) {
	return c.Restore().Unconfirmed(ctx)
}

// SetUnconfirmed is [Restore.SetUnconfirmed].
func (c *Catalog) SetUnconfirmed(ctx context.Context, why string) error {
	return c.Restore().SetUnconfirmed(ctx, why)
}

// RaiseReplicas is [Restore.RaiseReplicas].
func (c *Catalog) RaiseReplicas(ctx context.Context, n uint64) error {
	return c.Restore().RaiseReplicas(ctx, n)
}

// NoteRestoreWrites is [Restore.NoteWrites].
func (c *Catalog) NoteRestoreWrites(ctx context.Context) error {
	return c.Restore().NoteWrites(ctx)
}

// RestoreWrote is [Restore.Wrote].
func (c *Catalog) RestoreWrote(ctx context.Context) (bool, error) {
	return c.Restore().Wrote(ctx)
}

// ApplyRetentions is [Retentions.Apply].
func (c *Catalog) ApplyRetentions(ctx context.Context, apply func(context.Context, meta.StreamName) error) error {
	return c.Retentions().Apply(ctx, apply)
}

// ExpireAt is [Retentions.ExpireAt].
func (c *Catalog) ExpireAt(ctx context.Context, row ShardRow, at meta.Micros) error {
	return c.Retentions().ExpireAt(ctx, row, at)
}

// Setback is [Setbacks.Get].
func (c *Catalog) Setback(ctx context.Context) (Setback, error) {
	return c.Setbacks().Get(ctx)
}

// NoteOutdated is [Setbacks.NoteOutdated].
func (c *Catalog) NoteOutdated(ctx context.Context, proof, object string) error {
	return c.Setbacks().NoteOutdated(ctx, proof, object)
}

// WithdrawOutdated is [Setbacks.WithdrawOutdated].
func (c *Catalog) WithdrawOutdated(ctx context.Context, object string) error {
	return c.Setbacks().WithdrawOutdated(ctx, object)
}

// FinishRecovery is [Setbacks.FinishRecovery].
func (c *Catalog) FinishRecovery(ctx context.Context) error {
	return c.Setbacks().FinishRecovery(ctx)
}

// Timeline is [Timelines.Get].
func (c *Catalog) Timeline(ctx context.Context, row ShardRow) (meta.Timeline, error) {
	return c.Timelines().Get(ctx, row)
}

// ImportTimelines is [Timelines.Import].
func (c *Catalog) ImportTimelines(ctx context.Context, streams []StreamShards, adopted bool) error {
	return c.Timelines().Import(ctx, streams, adopted)
}

// TimelinePending is [Timelines.Pending].
func (c *Catalog) TimelinePending(ctx context.Context, row ShardRow) (bool, error) {
	return c.Timelines().Pending(ctx, row)
}

// NoteRewoundBy is [Restore.NoteRewoundBy].
func (c *Catalog) NoteRewoundBy(ctx context.Context, generation uint32) error {
	return c.Restore().NoteRewoundBy(ctx, generation)
}

// TokenVersion is [Tokens.Version].
func (c *Catalog) TokenVersion(ctx context.Context) (string, error) {
	return c.Tokens().Version(ctx)
}

// TokenSet is [Tokens.Load].
func (c *Catalog) TokenSet(ctx context.Context) (set TokenSet, err error) {
	return c.Tokens().Load(ctx)
}

// ChangeTokens is [Tokens.Change].
func (c *Catalog) ChangeTokens(ctx context.Context, version string, change TokenChange) (string, error) {
	return c.Tokens().Change(ctx, version, change)
}

// PublishBrokerKey is [Tokens.PublishBrokerKey].
func (c *Catalog) PublishBrokerKey(ctx context.Context, key BrokerKey, ttl time.Duration) (renew func(context.Context) error, err error) {
	return c.Tokens().PublishBrokerKey(ctx, key, ttl)
}

// UndeletedCopies is [Undeletes.Copies].
func (c *Catalog) UndeletedCopies(ctx context.Context, originals []meta.StreamName) ([]meta.StreamName, error) {
	return c.Undeletes().Copies(ctx, originals)
}

// Register is [Brokers.Register].
func (c *Catalog) Register(ctx context.Context, row BrokerRow, ttl time.Duration) (*Session, error) {
	return c.BrokersHandle().Register(ctx, row, ttl)
}

// Brokers is [Brokers.List].
func (c *Catalog) Brokers(ctx context.Context) ([]BrokerRow, error) {
	return c.BrokersHandle().List(ctx)
}

// HasStreams is [Streams.Any].
func (c *Catalog) HasStreams(ctx context.Context) (bool, error) {
	return c.StreamsHandle().Any(ctx)
}

// Delete is [Streams.Delete].
func (c *Catalog) Delete(ctx context.Context, n meta.StreamName, incarnation meta.Incarnation) (Deleted, error) {
	return c.StreamsHandle().Delete(ctx, n, incarnation)
}

// Tombstones is [Tombstones.ListUnfiltered].
func (c *Catalog) Tombstones(ctx context.Context, namespace, after string, limit int) (rows []meta.Tombstone, next string, err error) {
	return c.TombstonesHandle().List(ctx, namespace, "", after, limit)
}

// TombstonesWithPrefix is [Tombstones.List].
func (c *Catalog) TombstonesWithPrefix(ctx context.Context, namespace, prefix, after string, limit int) (rows []meta.Tombstone, next string, err error) {
	return c.TombstonesHandle().List(ctx, namespace, prefix, after, limit)
}

// Drain is [Brokers.Drain].
func (c *Catalog) Drain(ctx context.Context, id meta.BrokerID, draining bool) (BrokerRow, error) {
	return c.BrokersHandle().Drain(ctx, id, draining)
}

// EachTombstone is [Tombstones.Each].
func (c *Catalog) EachTombstone(ctx context.Context, at meta.Revision) iter.Seq2[meta.Tombstone, error] {
	return c.TombstonesHandle().Each(ctx, at)
}

// Fitness is [Brokers.Fitness].
func (c *Catalog) Fitness(ctx context.Context) ([]byte, meta.Revision, error) {
	return c.BrokersHandle().Fitness(ctx)
}

// SetFitness is [Brokers.SetFitness].
func (c *Catalog) SetFitness(ctx context.Context, verdict []byte, replaces meta.Revision) error {
	return c.BrokersHandle().SetFitness(ctx, verdict, replaces)
}

// FlatStreams is [Streams.Flat].
func (c *Catalog) FlatStreams(ctx context.Context, namespace string) iter.Seq2[StreamRow, error] {
	return c.StreamsHandle().Flat(ctx, namespace)
}

// FlatShards is [Shards.Flat].
func (c *Catalog) FlatShards(ctx context.Context, namespace string) iter.Seq2[ShardRow, error] {
	return c.Shards().Flat(ctx, namespace)
}

// AllTombstones is [Tombstones.ListAll].
func (c *Catalog) AllTombstones(ctx context.Context, after meta.StreamName, limit int) (rows []TombstoneRow, more bool, err error) {
	return c.TombstonesHandle().ListAll(ctx, after, limit)
}

// LastFold is [Tombstones.LastFold].
func (c *Catalog) LastFold(ctx context.Context) (FoldStart, error) {
	return c.TombstonesHandle().LastFold(ctx)
}

// BeginFold is [Tombstones.BeginFold].
func (c *Catalog) BeginFold(ctx context.Context, now FoldStart) error {
	return c.TombstonesHandle().BeginFold(ctx, now)
}

// Folded is [Tombstones.Folded].
func (c *Catalog) Folded(ctx context.Context) (Folded, error) {
	return c.TombstonesHandle().Folded(ctx)
}

// RaiseFolded is [Tombstones.RaiseFolded].
func (c *Catalog) RaiseFolded(ctx context.Context, f Folded) error {
	return c.TombstonesHandle().RaiseFolded(ctx, f)
}

// ExplainAbsent is [Streams.ExplainAbsent].
func (c *Catalog) ExplainAbsent(ctx context.Context, n meta.StreamName, named meta.Incarnation, absent error) error {
	return c.StreamsHandle().ExplainAbsent(ctx, n, named, absent)
}

// Foldable is [Tombstones.Foldable].
func (c *Catalog) Foldable(ctx context.Context, page []TombstoneRow) ([]TombstoneRow, error) {
	return c.TombstonesHandle().Foldable(ctx, page)
}

// DropTombstones is [Tombstones.Drop].
func (c *Catalog) DropTombstones(ctx context.Context, file string, rows []TombstoneRow) (dropped int, _ error) {
	return c.TombstonesHandle().Drop(ctx, file, rows)
}

// AllShards is [Shards.List].
func (c *Catalog) AllShards(ctx context.Context, after *meta.ShardID, at meta.Revision, limit int) (rows []ShardRow, seen meta.Revision, more bool, err error) {
	return c.Shards().List(ctx, after, at, limit)
}

// Grant is [Shards.Grant].
func (c *Catalog) Grant(ctx context.Context, row ShardRow, leader meta.Member, boot meta.BootNonce, form []meta.Member) (ShardRow, error) {
	return c.Shards().Grant(ctx, row, leader, boot, form)
}

// ChangeMembers is [Shards.ChangeMembers].
func (c *Catalog) ChangeMembers(ctx context.Context, row ShardRow, by meta.Member, boot meta.BootNonce, members []meta.Member, committed meta.LSN) (ShardRow, error) {
	return c.Shards().ChangeMembers(ctx, row, by, boot, members, committed)
}

// Hibernate is [Shards.Hibernate].
func (c *Catalog) Hibernate(ctx context.Context, row ShardRow, by meta.Member, boot meta.BootNonce, base Base, end meta.LSN, expiry meta.Micros) (ShardRow, error) {
	return c.Shards().Hibernate(ctx, row, by, boot, base, end, expiry)
}

// Abandon is [Shards.Abandon].
func (c *Catalog) Abandon(ctx context.Context, row ShardRow, a Abandonment) (ShardRow, error) {
	return c.Shards().Abandon(ctx, row, a)
}

// Filled is [Shards.Filled].
func (c *Catalog) Filled(ctx context.Context, row ShardRow, lineage meta.Lineage, epoch meta.Epoch, base Base) (ShardRow, error) {
	return c.Shards().Filled(ctx, row, lineage, epoch, base)
}

// NoteCommitted is [Shards.NoteCommitted].
func (c *Catalog) NoteCommitted(ctx context.Context, row ShardRow, lsn meta.LSN) (ShardRow, error) {
	return c.Shards().NoteCommitted(ctx, row, lsn)
}

// Grow is [Streams.Grow].
func (c *Catalog) Grow(ctx context.Context, want GrowStream) (StreamRow, error) {
	return c.StreamsHandle().Grow(ctx, want)
}

// Regrow is [Streams.Regrow].
func (c *Catalog) Regrow(ctx context.Context, shards []ShardRow) error {
	return c.StreamsHandle().Regrow(ctx, shards)
}

// NoteFenceInherited is [Streams.NoteFenceInherited].
func (c *Catalog) NoteFenceInherited(ctx context.Context, fenced StreamRow) (StreamRow, error) {
	return c.StreamsHandle().NoteFenceInherited(ctx, fenced)
}

// FollowGrowth is [Streams.FollowGrowth].
func (c *Catalog) FollowGrowth(ctx context.Context, grown func(meta.StreamName), failed func(error)) {
	c.StreamsHandle().FollowGrowth(ctx, grown, failed)
}

// Holders is [Shards.Holders].
func (c *Catalog) Holders(ctx context.Context) ([]meta.BrokerID, error) {
	return c.Shards().Holders(ctx)
}

// Held is [Shards.Held].
func (c *Catalog) Held(ctx context.Context, b meta.BrokerID, after *meta.ShardID, limit int) (rows []ShardRow, more bool, err error) {
	return c.Shards().Held(ctx, b, after, limit)
}

// EachHeld is [Shards.EachHeld].
func (c *Catalog) EachHeld(ctx context.Context, b meta.BrokerID) iter.Seq2[ShardRow, error] {
	return c.Shards().EachHeld(ctx, b)
}

// NoteClosed is [Streams.NoteClosed].
func (c *Catalog) NoteClosed(ctx context.Context, seen StreamRow) (StreamRow, error) {
	return c.StreamsHandle().NoteClosed(ctx, seen)
}

// NoteOpen is [Streams.NoteOpen].
func (c *Catalog) NoteOpen(ctx context.Context, seen StreamRow) error {
	return c.StreamsHandle().NoteOpen(ctx, seen)
}

// PurgeAgain is [Purges.Again].
func (c *Catalog) PurgeAgain(ctx context.Context, deleted []meta.Tombstone) error {
	return c.PurgesHandle().Again(ctx, deleted)
}

// RaiseTombstone is [Tombstones.Raise].
func (c *Catalog) RaiseTombstone(ctx context.Context, t meta.Tombstone) error {
	return c.TombstonesHandle().Raise(ctx, t)
}

// Recreate is [Streams.Recreate].
func (c *Catalog) Recreate(ctx context.Context, s StreamShards) error {
	return c.StreamsHandle().Recreate(ctx, s)
}

// FindTombstones is [Tombstones.Find].
func (c *Catalog) FindTombstones(ctx context.Context, names []meta.StreamName) ([]meta.Tombstone, error) {
	return c.TombstonesHandle().Find(ctx, names)
}

// FindShards is [Shards.Find].
func (c *Catalog) FindShards(ctx context.Context, ids []meta.ShardID) ([]ShardRow, error) {
	return c.Shards().Find(ctx, ids)
}

// FindPackPurges is [PackPurges.Find].
func (c *Catalog) FindPackPurges(ctx context.Context, purges []Purge) ([]PackPurge, error) {
	return c.PackPurgesHandle().Find(ctx, purges)
}

// PackPurgePages is [PackPurges.Pages].
func (c *Catalog) PackPurgePages(ctx context.Context) iter.Seq2[[]PackPurge, error] {
	return c.PackPurgesHandle().Pages(ctx)
}

// AddPackPurges is [PackPurges.Add].
func (c *Catalog) AddPackPurges(ctx context.Context, purges []Purge) error {
	return c.PackPurgesHandle().Add(ctx, purges)
}

// RegisterExclusive is [Brokers.Register].
func (c *Catalog) RegisterExclusive(ctx context.Context, row BrokerRow, ttl time.Duration) (*Session, error) {
	return c.BrokersHandle().Register(ctx, row, ttl)
}

// AwaitName is [Brokers.AwaitName].
func (c *Catalog) AwaitName(ctx context.Context, id meta.BrokerID, own meta.StorageID, ttl time.Duration) error {
	return c.BrokersHandle().AwaitName(ctx, id, own, ttl)
}

// CreateNamespace is [Namespaces.Create].
func (c *Catalog) CreateNamespace(ctx context.Context, name string, cfg NamespaceConfig, request string) (NamespaceRow, error) {
	return c.NamespacesHandle().Create(ctx, name, cfg, request)
}

// UpdateNamespace is [Namespaces.Update].
func (c *Catalog) UpdateNamespace(ctx context.Context, name string, cfg NamespaceConfig, at meta.Revision) (NamespaceRow, error) {
	return c.NamespacesHandle().Update(ctx, name, cfg, at)
}

// DeleteNamespace is [Namespaces.Delete].
func (c *Catalog) DeleteNamespace(ctx context.Context, name string) error {
	return c.NamespacesHandle().Delete(ctx, name)
}

// Namespaces is [Namespaces.List].
func (c *Catalog) Namespaces(ctx context.Context, prefix, after string, limit int) (rows []NamespaceRow, next string, err error) {
	return c.NamespacesHandle().List(ctx, prefix, after, limit)
}

// NotePackPurge is [PackPurges.Note].
func (c *Catalog) NotePackPurge(ctx context.Context, p Purge) error {
	return c.PackPurgesHandle().Note(ctx, p)
}

// EndPackPurges is [PackPurges.End].
func (c *Catalog) EndPackPurges(ctx context.Context, notes []PackPurge) error {
	return c.PackPurgesHandle().End(ctx, notes)
}

// Purges is [Purges.List].
func (c *Catalog) Purges(ctx context.Context, after Purge, limit int) (all []Purge, _ error) {
	for page, err := range c.PurgesHandle().Pages(ctx, "") {
		if err != nil {
			return nil, err
		}
		for _, row := range page {
			all = append(all, row.Purge)
		}
	}
	return all, nil
}

// WatchPurges is [Purges.Watch].
func (c *Catalog) WatchPurges(ctx context.Context, after meta.Revision, opened func()) {
	c.PurgesHandle().Watch(ctx, after, opened)
}

// FinishPurge is [Purges.Finish].
func (c *Catalog) FinishPurge(ctx context.Context, row PurgeRow) error {
	return c.PurgesHandle().Finish(ctx, row)
}

// PurgeChecks is [Purges.Checks].
func (c *Catalog) PurgeChecks(ctx context.Context) (all []PurgeRow, _ error) {
	for page, err := range c.PurgesHandle().CheckPages(ctx) {
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
	}
	return all, nil
}

// ReopenPurge is [Purges.Reopen].
func (c *Catalog) ReopenPurge(ctx context.Context, check PurgeRow) error {
	return c.PurgesHandle().Reopen(ctx, check)
}

// PurgeWhole is [Purges.MakeWhole].
func (c *Catalog) PurgeWhole(ctx context.Context, n meta.StreamName) error {
	return c.PurgesHandle().MakeWhole(ctx, n)
}

// PurgeState is [Purges.State].
func (c *Catalog) PurgeState(ctx context.Context, n meta.StreamName, i meta.Incarnation) (open, whole bool, err error) {
	return c.PurgesHandle().State(ctx, n, i)
}

// PurgePages is [Purges.Pages].
func (c *Catalog) PurgePages(ctx context.Context, prefix string) iter.Seq2[[]PurgeRow, error] {
	return c.PurgesHandle().Pages(ctx, prefix)
}

// CheckPages is [Purges.CheckPages].
func (c *Catalog) CheckPages(ctx context.Context) iter.Seq2[[]PurgeRow, error] {
	return c.PurgesHandle().CheckPages(ctx)
}

// FinishPurges is [Purges.FinishAll].
func (c *Catalog) FinishPurges(ctx context.Context, rows []PurgeRow) error {
	return c.PurgesHandle().FinishAll(ctx, rows)
}

// EndPurgeChecks is [Purges.EndChecks].
func (c *Catalog) EndPurgeChecks(ctx context.Context, checks []PurgeRow) error {
	return c.PurgesHandle().EndChecks(ctx, checks)
}

// ImportPurges is [Purges.Import].
func (c *Catalog) ImportPurges(ctx context.Context, deleted, purged []meta.Tombstone) error {
	return c.PurgesHandle().Import(ctx, deleted, purged)
}

// RecentShard is [Shards.Recent].
func (c *Catalog) RecentShard(ctx context.Context, id meta.ShardID, enough func(ShardRow) bool) (ShardRow, error) {
	return c.Shards().Recent(ctx, id, enough)
}

// Verified is [Snapshots.Verified].
func (c *Catalog) Verified(ctx context.Context) (Verified, error) {
	return c.SnapshotsHandle().Verified(ctx)
}

// SetVerified is [Snapshots.SetVerified].
func (c *Catalog) SetVerified(ctx context.Context, v Verified) error {
	return c.SnapshotsHandle().SetVerified(ctx, v)
}

// NoteReplicaSetting is [Brokers.NoteReplicaSetting].
func (c *Catalog) NoteReplicaSetting(ctx context.Context, id meta.BrokerID, s ReplicaSetting) error {
	return c.BrokersHandle().NoteReplicaSetting(ctx, id, s)
}

// ReplicaSettings is [Brokers.ReplicaSettings].
func (c *Catalog) ReplicaSettings(ctx context.Context) (map[meta.BrokerID]ReplicaSetting, error) {
	return c.BrokersHandle().ReplicaSettings(ctx)
}

// EachServed is [Shards.EachServed].
func (c *Catalog) EachServed(ctx context.Context) iter.Seq2[ShardRow, error] {
	return c.Shards().EachServed(ctx)
}

// StopShard is [Shards.Stop].
func (c *Catalog) StopShard(ctx context.Context, row ShardRow, self meta.Member, lineage meta.Lineage, epoch meta.Epoch) error {
	return c.Shards().Stop(ctx, row, self, lineage, epoch)
}

// Settle is [Shards.Settle].
func (c *Catalog) Settle(ctx context.Context, row, next ShardRow) (Outcome, ShardRow, error) {
	return c.Shards().Settle(ctx, row, next)
}

// Snapshots is [Snapshots.List].
func (c *Catalog) Snapshots(ctx context.Context) ([]SnapshotRow, error) {
	return c.SnapshotsHandle().List(ctx)
}

// BeginSnapshot is [Snapshots.Begin].
func (c *Catalog) BeginSnapshot(ctx context.Context, by meta.BrokerID, boot meta.BootNonce, scheduled bool) (SnapshotRow, error) {
	return c.SnapshotsHandle().Begin(ctx, by, boot, scheduled)
}

// WriteSnapshot is [Snapshots.Write].
func (c *Catalog) WriteSnapshot(ctx context.Context, row SnapshotRow, next *SnapshotRow) error {
	return c.SnapshotsHandle().Write(ctx, row, next)
}

// RecoverSnapshot is [Snapshots.Recover].
func (c *Catalog) RecoverSnapshot(ctx context.Context, row SnapshotRow, recovered meta.Revision) error {
	return c.SnapshotsHandle().Recover(ctx, row, recovered)
}

// ImportSnapshots is [Snapshots.Import].
func (c *Catalog) ImportSnapshots(ctx context.Context, rows []SnapshotRow) error {
	return c.SnapshotsHandle().Import(ctx, rows)
}

// FailSnapshot is [Snapshots.Fail].
func (c *Catalog) FailSnapshot(ctx context.Context, row SnapshotRow, why string) error {
	return c.SnapshotsHandle().Fail(ctx, row, why)
}

// FailedSnapshots is [Snapshots.Failed].
func (c *Catalog) FailedSnapshots(ctx context.Context) ([]FailedSnapshot, error) {
	return c.SnapshotsHandle().Failed(ctx)
}

// CheckedSnapshots is [Snapshots.Checked].
func (c *Catalog) CheckedSnapshots(ctx context.Context) (all []CheckedSnapshot, summary Verified, _ error) {
	return c.SnapshotsHandle().Checked(ctx)
}

// NoteSnapshotChecked is [Snapshots.NoteChecked].
func (c *Catalog) NoteSnapshotChecked(ctx context.Context, row SnapshotRow, loss string) (bool, error) {
	return c.SnapshotsHandle().NoteChecked(ctx, row, loss)
}

// ScheduleStart is [Snapshots.ScheduleStart].
func (c *Catalog) ScheduleStart(ctx context.Context, now meta.Micros) (meta.Micros, error) {
	return c.SnapshotsHandle().ScheduleStart(ctx, now)
}

// Create is [Streams.Create].
func (c *Catalog) Create(ctx context.Context, want CreateStream) (row StreamRow, created bool, err error) {
	return c.StreamsHandle().Create(ctx, want)
}

// CreatePlaced is [Streams.CreatePlaced].
func (c *Catalog) CreatePlaced(ctx context.Context, want CreateStream, place func(ShardRow) (ShardRow, error)) (row StreamRow, created bool, err error) {
	return c.StreamsHandle().CreatePlaced(ctx, want, place)
}

// Tombstone is [Tombstones.Get].
func (c *Catalog) Tombstone(ctx context.Context, n meta.StreamName) (meta.Tombstone, error) {
	return c.TombstonesHandle().Get(ctx, n)
}

// UpdateStream is [Streams.Update].
func (c *Catalog) UpdateStream(ctx context.Context, n meta.StreamName, cfg StreamConfig, at meta.Revision) (StreamRow, error) {
	return c.StreamsHandle().Update(ctx, n, cfg, at)
}

// Streams is [Streams.List].
func (c *Catalog) Streams(ctx context.Context, namespace, prefix, after string, limit int) (rows []StreamRow, next string, err error) {
	return c.StreamsHandle().List(ctx, namespace, prefix, after, limit)
}

// AllStreams is [Streams.ListAll].
func (c *Catalog) AllStreams(ctx context.Context, prefix string, after meta.StreamName, limit int) (rows []StreamRow, more bool, err error) {
	return c.StreamsHandle().ListAll(ctx, prefix, after, limit)
}

// EachStream is [Streams.Each].
func (c *Catalog) EachStream(ctx context.Context, at meta.Revision) iter.Seq2[StreamShards, error] {
	return c.StreamsHandle().Each(ctx, at)
}
