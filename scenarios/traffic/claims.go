package traffic

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
)

// readyGrace is how long a node may still report that it is ready after writes stopped, in seconds.
const readyGrace = 5

// StreamIntact claims that OrdersStream holds exactly what was acknowledged. At least minAcked
// messages must have been.
func StreamIntact(minAcked int) reports.Claim { return Intact(OrdersStream, minAcked) }

// Intact is [StreamIntact] for another stream of [workload.Streams].
func Intact(stream string, minAcked int) reports.Claim {
	return engine.Claim("stream-intact", "No acknowledged message is lost, no message is stored twice or without having "+
		"been published, and each publisher's messages are in order.",
		check.StreamAccounting{Target: stream, MinAcked: minAcked, FirstAsConfigured: true})
}

// maxStale is how old a value may be that a deposed leader returns, in seconds. No fault lasts that
// long.
const maxStale = 60

// KVLinearizable claims that OrdersBucket is a linearizable register for each key. A leader that is
// deposed while it runs answers reads for some seconds. So reads are ordered with the writes only
// if every fault ends its victims.
func KVLinearizable(r *engine.Run, minOps int) reports.Claim {
	return Linearizable(r, OrdersBucket, minOps)
}

// Linearizable is [KVLinearizable] for another bucket with [KVKeys] keys.
func Linearizable(r *engine.Run, bucket string, minOps int) reports.Claim {
	c := check.KVLinearizable{Target: bucket, Keys: KVKeys, MinOps: minOps}
	text := "The operations on each key are linearizable, including reads, which go to the stream leader."
	if slices.ContainsFunc(r.Steps, func(s engine.Step) bool {
		return s.Kind == engine.KindInject && !faults.EndsDaemon(s.Fault)
	}) {
		c.StaleSeconds = maxStale
		text = fmt.Sprintf("The writes to each key are linearizable, and no compare-and-set succeeded twice. Reads from a "+
			"deposed leader are stale by at most %d s.", maxStale)
	}
	return engine.Claim("kv-linearizable", text, c)
}

// KVDurable claims that OrdersBucket ends with its last acknowledged values, and keeps its history.
func KVDurable() reports.Claim { return Durable(OrdersBucket) }

// Durable is [KVDurable] for another bucket with [KVKeys] keys.
func Durable(bucket string) reports.Claim {
	return engine.Claim("kv-durable", "Each key ends with its last acknowledged value, and no acknowledged revision is "+
		"lost.", check.KVDurable{Target: bucket, MinKeys: KVKeys, History: workload.KVHistory})
}

// WriterClaims are the claims about [Writers] that hold in every scenario with a healthy cluster at
// the end. At least acked publishes and kvOps key-value operations must have succeeded.
func WriterClaims(r *engine.Run, acked, kvOps int, enough check.Preconditions) []reports.Claim {
	enough.Drained = ReadBack(r)
	cs := []reports.Claim{
		StreamIntact(acked), KVLinearizable(r, kvOps), KVDurable(), engine.Converged(r), ReplicasAgree(r),
		engine.EnoughTraffic(enough),
	}
	if r.Count(engine.KindInject) > 0 {
		cs = append(cs, engine.FaultsInForce(r))
	}
	return append(cs, SettingsClaims(r)...)
}

// Minimum is how many operations must have succeeded for [StandardClaims] to be conclusive. It keeps a run with idle
// clients from passing.
type Minimum struct {
	Acked int // acknowledged publishes to OrdersStream
	KVOps int // operations on OrdersBucket
}

// StandardClaims are [WriterClaims], and claims about the consumers, the work queue and the
// conditional publishes of [Standard].
func StandardClaims(r *engine.Run, least Minimum, enough check.Preconditions) []reports.Claim {
	return append(WriterClaims(r, least.Acked, least.KVOps, enough), ConsumerClaims()...)
}

// ConsumerClaims are the part of [StandardClaims] that is not in [WriterClaims].
func ConsumerClaims() []reports.Claim {
	return []reports.Claim{
		Deduplicated(OrdersStream), Followed(OrdersStream, Followers), Watched(OrdersBucket, Followers),
		Queued(JobsStream), Appended(LedgerStream), Kept(OrdersStream, true), Kept(BucketStream, false),
		Kept(JobsStream, false), Kept(LedgerStream, true),
	}
}

// Deduplicated is about publishers that repeat acknowledged messages.
func Deduplicated(stream string) reports.Claim {
	return engine.Claim("deduplicated", "A message that is published again with the same message ID is stored once, and "+
		"no publish is reported as a duplicate of a message that does not exist.",
		check.Deduplication{Target: stream, MinRepeats: 5})
}

// Followed is about the clients of a [workload.OrderedConsumer].
func Followed(stream string, clients int) reports.Claim {
	return engine.Claim("ordered-consumer", "The ordered consumers receive every message once and in order.",
		check.Consumers{Target: stream, Kinds: []string{"ordered"}, Clients: []string{"ordered-"}, MinClients: clients,
			MinDeliveries: 100, Complete: true})
}

// Watched is about the clients of a [workload.Watcher].
func Watched(bucket string, clients int) reports.Claim {
	return engine.Claim("kv-watcher", "The watchers receive every revision that the bucket still holds, in order, up to "+
		"the latest value of every key.",
		check.Consumers{Target: bucket, Kinds: []string{"watch"}, Clients: []string{"watch-"}, MinClients: clients,
			MinDeliveries: 20, Complete: true})
}

// Queued is about a [workload.WorkQueue].
func Queued(stream string) reports.Claim {
	return engine.Claim(
		"work-queue",
		"Every job was delivered or is still queued, and no job was redelivered after its ack was confirmed.",
		check.WorkQueue{Target: stream, MinAcked: 20, MinHandled: 20},
	)
}

// Appended is about [workload.Appends].
func Appended(stream string) reports.Claim {
	return engine.Claim("appends-serialized", "Every publish with an expected last sequence is stored directly after "+
		"that sequence, and no two publishes succeed with the same expected sequence.",
		check.Appends{Target: stream, MinAcked: 10, FirstAsConfigured: true})
}

// Kept is about a stream of [workload.Described]. keepsStart tells that nothing deletes its
// messages.
func Kept(stream string, keepsStart bool) reports.Claim {
	return engine.Claim("kept-"+strings.ToLower(stream),
		fmt.Sprintf("%s was neither deleted nor recreated, and its configuration is unchanged.", stream),
		check.StreamMetadata{Target: stream, Last: workload.DescribedLast, KeepsStart: keepsStart})
}

// SettingsClaims are about the settings, on builds that have a control API.
func SettingsClaims(r *engine.Run) []reports.Claim {
	if !r.Plan.Server().HasControlAPI() {
		return nil
	}
	return []reports.Claim{
		engine.Claim("control-linearizable", "The operations on each membershipd setting are linearizable, whichever node "+
			"responds.",
			check.KVLinearizable{Target: Settings, Keys: ControlKeys, MinOps: 10}),
		engine.Claim("control-durable", "Each setting ends with its last acknowledged value.",
			check.KVDurable{Target: Settings, MinKeys: ControlKeys}),
		Audited(),
	}
}

// Audited is about a [workload.Control].
func Audited() reports.Claim {
	return engine.Claim("control-audited", "The audit trail records every confirmed change to a setting exactly once, "+
		"with its author.", check.Audited{Target: Settings, MinChanges: 5})
}

// ReplicasAgree claims that the nodes' own files hold the same orders and settings.
func ReplicasAgree(r *engine.Run) reports.Claim {
	streams := []string{OrdersReplicas, BucketReplicas}
	if r.Plan.Server().HasControlAPI() {
		streams = append(streams, SettingsReplicas)
	}
	return engine.ReplicasAgree(streams...)
}

// NoFalseReady claims that no node reported that it was ready while no client could write, or log in
// there.
func NoFalseReady() reports.Claim {
	return engine.Claim("no-false-ready", fmt.Sprintf("No node reports ready more than %d s into an outage in which no "+
		"client can write, or no client can log in on that node.", readyGrace),
		check.HealthTruth{Targets: []string{OrdersStream, OrdersBucket, Settings}, GraceSeconds: readyGrace, MinSamples: 100,
			MinLogins: 10})
}

// ReadBack lists what [Writers] read back at the end, for check.Preconditions.
func ReadBack(r *engine.Run) []string {
	targets := []string{OrdersStream, OrdersBucket}
	if r.Plan.Server().HasControlAPI() {
		targets = append(targets, Settings)
	}
	return targets
}
