package faults

import (
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Verb is the former name of [Constructor].
//
// Deprecated: use [Constructor].
type Verb = Constructor

// Way is the former name of [Direction].
//
// Deprecated: use [Direction].
type Way = Direction

// BothWays is the former name of [BothDirections].
//
// Deprecated: use [BothDirections].
const BothWays = BothDirections

// Incoming is the former name of [Inbound].
//
// Deprecated: use [Inbound].
const Incoming = Inbound

// Outgoing is the former name of [Outbound].
//
// Deprecated: use [Outbound].
const Outgoing = Outbound

// Entry is the former name of [Definition].
//
// Deprecated: use [Definition].
type Entry = Definition

// Place is the former name of [StoreFile].
//
// Deprecated: use [StoreFile].
type Place = StoreFile

// StageError is the former name of [ProbeError].
//
// Deprecated: use [ProbeError].
type StageError = ProbeError

// Seen is the former name of [IsProbeError].
//
// Deprecated: use [IsProbeError].
func Seen(err error) bool { return IsProbeError(err) }

// ErrAlready is the former name of [ErrAlreadyInForce].
//
// Deprecated: use [ErrAlreadyInForce].
var ErrAlready = ErrAlreadyInForce

// ErrBystander is the former name of [ErrOthersHit].
//
// Deprecated: use [ErrOthersHit].
var ErrBystander = ErrOthersHit

// ErrNoTarget is the former name of [ErrNoMatch].
//
// Deprecated: use [ErrNoMatch].
var ErrNoTarget = ErrNoMatch

// ErrUnscoped is the former name of [ErrNoVictims].
//
// Deprecated: use [ErrNoVictims].
var ErrUnscoped = ErrNoVictims

// Named is the former name of [Nodes].
//
// Deprecated: use [Nodes].
func Named(ids ...cluster.NodeID) Selector { return Nodes(ids...) }

// HolderOf is the former name of [ReplicaOf].
//
// Deprecated: use [ReplicaOf].
func HolderOf(stream string) Selector { return ReplicaOf(stream) }

// Disk is the former name of [DamageFile].
//
// Deprecated: use [DamageFile].
func Disk(d Damage, p Place) Verb { return DamageFile(d, p) }

// Jump is the former name of [ClockJump].
//
// Deprecated: use [ClockJump].
func Jump(offset time.Duration) Verb { return ClockJump(offset) }

// Drift is the former name of [ClockDrift].
//
// Deprecated: use [ClockDrift].
func Drift(ppm int64) Verb { return ClockDrift(ppm) }

// Strobe is the former name of [ClockStrobe].
//
// Deprecated: use [ClockStrobe].
func Strobe(swing, period time.Duration) Verb { return ClockStrobe(swing, period) }

// Lossy is the former name of [PacketLoss].
//
// Deprecated: use [PacketLoss].
func Lossy(permille int) Verb { return PacketLoss(permille) }

// Duplicate is the former name of [DuplicatePackets].
//
// Deprecated: use [DuplicatePackets].
func Duplicate(permille int) Verb { return DuplicatePackets(permille) }

// Corrupt is the former name of [CorruptPackets].
//
// Deprecated: use [CorruptPackets].
func Corrupt(permille int) Verb { return CorruptPackets(permille) }

// Reorder is the former name of [ReorderPackets].
//
// Deprecated: use [ReorderPackets].
func Reorder(permille int) Verb { return ReorderPackets(permille) }

// Throttle is the former name of [LimitBandwidth].
//
// Deprecated: use [LimitBandwidth].
func Throttle(kbit int) Verb { return LimitBandwidth(kbit) }

// Slow is the former name of [Latency].
//
// Deprecated: use [Latency].
func Slow(delay, jitter time.Duration, seed uint64) Verb { return Latency(delay, jitter, seed) }

// Starve is the former name of [LimitCPU].
//
// Deprecated: use [LimitCPU].
func Starve(processors float64) Verb { return LimitCPU(processors) }

// Sever is the former form of [CutLinks].
//
// Deprecated: use CutLinks()(victims...).
func Sever(victims ...cluster.NodeID) Fault { return CutLinks()(victims...) }

// Split is the former form of [Partition].
//
// Deprecated: use Partition()(victims...).
func Split(victims ...cluster.NodeID) Fault { return Partition()(victims...) }

// Ring is the former form of [MajorityRing].
//
// Deprecated: use MajorityRing()(victims...).
func Ring(victims ...cluster.NodeID) Fault { return MajorityRing()(victims...) }

// Deafen is the former form of [DropInbound].
//
// Deprecated: use DropInbound()(victims...).
func Deafen(victims ...cluster.NodeID) Fault { return DropInbound()(victims...) }

// Mute is the former form of [DropOutbound].
//
// Deprecated: use DropOutbound()(victims...).
func Mute(victims ...cluster.NodeID) Fault { return DropOutbound()(victims...) }

// Reset is the former form of [ResetConnections].
//
// Deprecated: use ResetConnections()(victims...).
func Reset(victims ...cluster.NodeID) Fault { return ResetConnections()(victims...) }

// OutOfMemory is the former form of [OOMKill].
//
// Deprecated: use OOMKill()(victims...).
func OutOfMemory(victims ...cluster.NodeID) Fault { return OOMKill()(victims...) }

// CommonRate is the former name of [DefaultBandwidth].
//
// Deprecated: use [DefaultBandwidth].
const CommonRate = DefaultBandwidth

// StarvedCPU is the former name of [DefaultCPU].
//
// Deprecated: use [DefaultCPU].
const StarvedCPU = DefaultCPU

// CommonCorrupt is the former name of [DefaultCorrupt].
//
// Deprecated: use [DefaultCorrupt].
const CommonCorrupt = DefaultCorrupt

// CommonDelay is the former name of [DefaultDelay].
//
// Deprecated: use [DefaultDelay].
const CommonDelay = DefaultDelay

// CommonDrift is the former name of [DefaultDrift].
//
// Deprecated: use [DefaultDrift].
const CommonDrift = DefaultDrift

// CommonDuplicate is the former name of [DefaultDuplicate].
//
// Deprecated: use [DefaultDuplicate].
const CommonDuplicate = DefaultDuplicate

// CommonJitter is the former name of [DefaultJitter].
//
// Deprecated: use [DefaultJitter].
const CommonJitter = DefaultJitter

// CommonJump is the former name of [DefaultJump].
//
// Deprecated: use [DefaultJump].
const CommonJump = DefaultJump

// CommonLoss is the former name of [DefaultLoss].
//
// Deprecated: use [DefaultLoss].
const CommonLoss = DefaultLoss

// CommonPeriod is the former name of [DefaultPeriod].
//
// Deprecated: use [DefaultPeriod].
const CommonPeriod = DefaultPeriod

// CommonReorder is the former name of [DefaultReorder].
//
// Deprecated: use [DefaultReorder].
const CommonReorder = DefaultReorder

// CommonSwing is the former name of [DefaultSwing].
//
// Deprecated: use [DefaultSwing].
const CommonSwing = DefaultSwing

// StageAbsent has moved to package history.
//
// Deprecated: use [history.StageAbsent].
const StageAbsent = "absent"

// StageDecided has moved to package history.
//
// Deprecated: use [history.StageDecided].
const StageDecided = "decided"

// StageInForce has moved to package history.
//
// Deprecated: use [history.StageInForce].
const StageInForce = "in-force"

// StageBystander is the former name of [history.StageOthers].
//
// Deprecated: use [history.StageOthers].
const StageBystander = "others"

// StageStillOn has moved to package history.
//
// Deprecated: use [history.StageStillOn].
const StageStillOn = "still-on"

// StageHealing has moved to package history.
//
// Deprecated: use [history.StageHealing].
const StageHealing = "healing"

// StageHealed has moved to package history.
//
// Deprecated: use [history.StageHealed].
const StageHealed = "healed"

// StageNotSeen has moved to package history.
//
// Deprecated: use [history.StageNotSeen].
const StageNotSeen = "not-seen"
