package faults

import (
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Verb was renamed.
//
// Deprecated: use [Constructor].
type Verb = Constructor

// Way was renamed.
//
// Deprecated: use [Direction].
type Way = Direction

// BothWays was renamed.
//
// Deprecated: use [BothDirections].
const BothWays = BothDirections

// Incoming was renamed.
//
// Deprecated: use [Inbound].
const Incoming = Inbound

// Outgoing was renamed.
//
// Deprecated: use [Outbound].
const Outgoing = Outbound

// Entry was renamed.
//
// Deprecated: use [Definition].
type Entry = Definition

// Place was renamed.
//
// Deprecated: use [StoreFile].
type Place = StoreFile

// StageError was renamed.
//
// Deprecated: use [ProbeError].
type StageError = ProbeError

// Seen was renamed.
//
// Deprecated: use [IsProbeError].
func Seen(err error) bool { return IsProbeError(err) }

// ErrAlready was renamed.
//
// Deprecated: use [ErrAlreadyInForce].
var ErrAlready = ErrAlreadyInForce

// ErrBystander was renamed.
//
// Deprecated: use [ErrOthersHit].
var ErrBystander = ErrOthersHit

// ErrNoTarget was renamed.
//
// Deprecated: use [ErrNoMatch].
var ErrNoTarget = ErrNoMatch

// ErrUnscoped was renamed.
//
// Deprecated: use [ErrNoVictims].
var ErrUnscoped = ErrNoVictims

// Named was renamed.
//
// Deprecated: use [Nodes].
func Named(ids ...cluster.NodeID) Selector { return Nodes(ids...) }

// HolderOf was renamed.
//
// Deprecated: use [ReplicaOf].
func HolderOf(stream string) Selector { return ReplicaOf(stream) }

// Disk was renamed.
//
// Deprecated: use [DamageFile].
func Disk(d Damage, p Place) Verb { return DamageFile(d, p) }

// Jump was renamed.
//
// Deprecated: use [ClockJump].
func Jump(offset time.Duration) Verb { return ClockJump(offset) }

// Drift was renamed.
//
// Deprecated: use [ClockDrift].
func Drift(ppm int64) Verb { return ClockDrift(ppm) }

// Strobe was renamed.
//
// Deprecated: use [ClockStrobe].
func Strobe(swing, period time.Duration) Verb { return ClockStrobe(swing, period) }

// Lossy was renamed.
//
// Deprecated: use [PacketLoss].
func Lossy(permille int) Verb { return PacketLoss(permille) }

// Duplicate was renamed.
//
// Deprecated: use [DuplicatePackets].
func Duplicate(permille int) Verb { return DuplicatePackets(permille) }

// Corrupt was renamed.
//
// Deprecated: use [CorruptPackets].
func Corrupt(permille int) Verb { return CorruptPackets(permille) }

// Reorder was renamed.
//
// Deprecated: use [ReorderPackets].
func Reorder(permille int) Verb { return ReorderPackets(permille) }

// Throttle was renamed.
//
// Deprecated: use [LimitBandwidth].
func Throttle(kbit int) Verb { return LimitBandwidth(kbit) }

// Slow was renamed.
//
// Deprecated: use [Latency].
func Slow(delay, jitter time.Duration, seed uint64) Verb { return Latency(delay, jitter, seed) }

// Starve was renamed.
//
// Deprecated: use [LimitCPU].
func Starve(processors float64) Verb { return LimitCPU(processors) }

// Sever was renamed.
//
// Deprecated: use CutLinks()(victims...).
func Sever(victims ...cluster.NodeID) Fault { return CutLinks()(victims...) }

// Split was renamed.
//
// Deprecated: use Partition()(victims...).
func Split(victims ...cluster.NodeID) Fault { return Partition()(victims...) }

// Ring was renamed.
//
// Deprecated: use MajorityRing()(victims...).
func Ring(victims ...cluster.NodeID) Fault { return MajorityRing()(victims...) }

// Deafen was renamed.
//
// Deprecated: use DropInbound()(victims...).
func Deafen(victims ...cluster.NodeID) Fault { return DropInbound()(victims...) }

// Mute was renamed.
//
// Deprecated: use DropOutbound()(victims...).
func Mute(victims ...cluster.NodeID) Fault { return DropOutbound()(victims...) }

// Reset was renamed.
//
// Deprecated: use ResetConnections()(victims...).
func Reset(victims ...cluster.NodeID) Fault { return ResetConnections()(victims...) }

// OutOfMemory was renamed.
//
// Deprecated: use OOMKill()(victims...).
func OutOfMemory(victims ...cluster.NodeID) Fault { return OOMKill()(victims...) }

// CommonRate was renamed.
//
// Deprecated: use [DefaultBandwidth].
const CommonRate = DefaultBandwidth

// StarvedCPU was renamed.
//
// Deprecated: use [DefaultCPU].
const StarvedCPU = DefaultCPU

// CommonCorrupt was renamed.
//
// Deprecated: use [DefaultCorrupt].
const CommonCorrupt = DefaultCorrupt

// CommonDelay was renamed.
//
// Deprecated: use [DefaultDelay].
const CommonDelay = DefaultDelay

// CommonDrift was renamed.
//
// Deprecated: use [DefaultDrift].
const CommonDrift = DefaultDrift

// CommonDuplicate was renamed.
//
// Deprecated: use [DefaultDuplicate].
const CommonDuplicate = DefaultDuplicate

// CommonJitter was renamed.
//
// Deprecated: use [DefaultJitter].
const CommonJitter = DefaultJitter

// CommonJump was renamed.
//
// Deprecated: use [DefaultJump].
const CommonJump = DefaultJump

// CommonLoss was renamed.
//
// Deprecated: use [DefaultLoss].
const CommonLoss = DefaultLoss

// CommonPeriod was renamed.
//
// Deprecated: use [DefaultPeriod].
const CommonPeriod = DefaultPeriod

// CommonReorder was renamed.
//
// Deprecated: use [DefaultReorder].
const CommonReorder = DefaultReorder

// CommonSwing was renamed.
//
// Deprecated: use [DefaultSwing].
const CommonSwing = DefaultSwing

// StageAbsent has moved.
//
// Deprecated: use [history.StageAbsent].
const StageAbsent = "absent"

// StageDecided has moved.
//
// Deprecated: use [history.StageDecided].
const StageDecided = "decided"

// StageInForce has moved.
//
// Deprecated: use [history.StageInForce].
const StageInForce = "in-force"

// StageBystander was renamed.
//
// Deprecated: use [history.StageOthers].
const StageBystander = "others"

// StageStillOn has moved.
//
// Deprecated: use [history.StageStillOn].
const StageStillOn = "still-on"

// StageHealing has moved.
//
// Deprecated: use [history.StageHealing].
const StageHealing = "healing"

// StageHealed has moved.
//
// Deprecated: use [history.StageHealed].
const StageHealed = "healed"

// StageNotSeen has moved.
//
// Deprecated: use [history.StageNotSeen].
const StageNotSeen = "not-seen"
