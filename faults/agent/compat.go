// Package agent keeps code that was written for release 5da7d72 compiling. Its contents have moved.
//
// Deprecated: use sut/cluster/agent.
package agent

import "github.com/unibus/unibus/sut/cluster/agent"

// Action has moved.
//
// Deprecated: use [agent.Action].
type Action = agent.Action

// ActionDrop has moved.
//
// Deprecated: use [agent.ActionDrop].
const ActionDrop = agent.ActionDrop

// ActionHalfOpen has moved.
//
// Deprecated: use [agent.ActionHalfOpen].
const ActionHalfOpen = agent.ActionHalfOpen

// ActionReset has moved.
//
// Deprecated: use [agent.ActionReset].
const ActionReset = agent.ActionReset

// Code has moved.
//
// Deprecated: use [agent.Code].
type Code = agent.Code

// CodeBadRequest has moved.
//
// Deprecated: use [agent.CodeBadRequest].
const CodeBadRequest = agent.CodeBadRequest

// CodeFailed has moved.
//
// Deprecated: use [agent.CodeFailed].
const CodeFailed = agent.CodeFailed

// CodeNotRunning has moved.
//
// Deprecated: use [agent.CodeNotRunning].
const CodeNotRunning = agent.CodeNotRunning

// CodeRunning has moved.
//
// Deprecated: use [agent.CodeRunning].
const CodeRunning = agent.CodeRunning

// CodeUnsupported has moved.
//
// Deprecated: use [agent.CodeUnsupported].
const CodeUnsupported = agent.CodeUnsupported

// DialParams has moved.
//
// Deprecated: use [agent.DialParams].
type DialParams = agent.DialParams

// DialResult has moved.
//
// Deprecated: use [agent.DialResult].
type DialResult = agent.DialResult

// Error has moved.
//
// Deprecated: use [agent.Error].
type Error = agent.Error

// HelloResult has moved.
//
// Deprecated: use [agent.HelloResult].
type HelloResult = agent.HelloResult

// Impairment has moved.
//
// Deprecated: use [agent.Impairment].
type Impairment = agent.Impairment

// Lease has moved.
//
// Deprecated: use [agent.Lease].
const Lease = agent.Lease

// RenewResult has moved.
//
// Deprecated: use [agent.RenewResult].
type RenewResult = agent.RenewResult

// Request has moved.
//
// Deprecated: use [agent.Request].
type Request = agent.Request

// ResolveParams has moved.
//
// Deprecated: use [agent.ResolveParams].
type ResolveParams = agent.ResolveParams

// ResolveResult has moved.
//
// Deprecated: use [agent.ResolveResult].
type ResolveResult = agent.ResolveResult

// Response has moved.
//
// Deprecated: use [agent.Response].
type Response = agent.Response

// SignalParams has moved.
//
// Deprecated: use [agent.SignalParams].
type SignalParams = agent.SignalParams

// ActionShape was renamed.
//
// Deprecated: use [agent.ActionImpair].
const ActionShape = agent.ActionImpair

// ClockParams was renamed.
//
// Deprecated: use [agent.ClockSkew].
type ClockParams = agent.ClockSkew

// ClockResult was renamed.
//
// Deprecated: use [agent.ClockState].
type ClockResult = agent.ClockState

// CountersParams was renamed.
//
// Deprecated: use [agent.FaultID].
type CountersParams = agent.FaultID

// HealParams was renamed.
//
// Deprecated: use [agent.FaultID].
type HealParams = agent.FaultID

// DiskProbeParams was renamed.
//
// Deprecated: use [agent.ProbeDiskParams].
type DiskProbeParams = agent.ProbeDiskParams

// DrainParams was renamed.
//
// Deprecated: use [agent.CollectUDPParams].
type DrainParams = agent.CollectUDPParams

// DrainResult was renamed.
//
// Deprecated: use [agent.CollectUDPResult].
type DrainResult = agent.CollectUDPResult

// ExhaustParams was renamed.
//
// Deprecated: use [agent.ExhaustMemoryParams].
type ExhaustParams = agent.ExhaustMemoryParams

// ExhaustResult was renamed.
//
// Deprecated: use [agent.ExhaustMemoryResult].
type ExhaustResult = agent.ExhaustMemoryResult

// PartitionParams was renamed.
//
// Deprecated: use [agent.NetworkFault].
type PartitionParams = agent.NetworkFault

// PartitionResult was renamed.
//
// Deprecated: use [agent.NetworkFaultState].
type PartitionResult = agent.NetworkFaultState

// ProcessResult was renamed.
//
// Deprecated: use [agent.Process].
type ProcessResult = agent.Process

// ReadParams was renamed.
//
// Deprecated: use [agent.ReadFileParams].
type ReadParams = agent.ReadFileParams

// SinkParams was renamed.
//
// Deprecated: use [agent.ListenUDPParams].
type SinkParams = agent.ListenUDPParams

// SinkResult was renamed.
//
// Deprecated: use [agent.ListenUDPResult].
type SinkResult = agent.ListenUDPResult

// SprayParams was renamed.
//
// Deprecated: use [agent.SendUDPParams].
type SprayParams = agent.SendUDPParams

// SprayResult was renamed.
//
// Deprecated: use [agent.SendUDPResult].
type SprayResult = agent.SendUDPResult

// MethodClock was renamed.
//
// Deprecated: use [agent.SetClock].
const MethodClock = "set-clock"

// MethodClockRead was renamed.
//
// Deprecated: use [agent.ReadClock].
const MethodClockRead = "read-clock"

// MethodCounters was renamed.
//
// Deprecated: use [agent.ReadNetworkFault].
const MethodCounters = "read-network-fault"

// MethodDial was renamed.
//
// Deprecated: use [agent.Dial].
const MethodDial = "dial"

// MethodDiskProbe was renamed.
//
// Deprecated: use [agent.ProbeDisk].
const MethodDiskProbe = "probe-disk"

// MethodDrain was renamed.
//
// Deprecated: use [agent.CollectUDP].
const MethodDrain = "collect-udp"

// MethodEdit was renamed.
//
// Deprecated: use [agent.EditFile].
const MethodEdit = "edit-file"

// MethodExhaust was renamed.
//
// Deprecated: use [agent.ExhaustMemory].
const MethodExhaust = "exhaust-memory"

// MethodFiles was renamed.
//
// Deprecated: use [agent.ListFiles].
const MethodFiles = "list-files"

// MethodHeal was renamed.
//
// Deprecated: use [agent.ClearNetworkFault].
const MethodHeal = "clear-network-fault"

// MethodHello was renamed.
//
// Deprecated: use [agent.Hello].
const MethodHello = "hello"

// MethodPartition was renamed.
//
// Deprecated: use [agent.SetNetworkFault].
const MethodPartition = "set-network-fault"

// MethodProcess was renamed.
//
// Deprecated: use [agent.ReadProcess].
const MethodProcess = "read-process"

// MethodRead was renamed.
//
// Deprecated: use [agent.ReadFile].
const MethodRead = "read-file"

// MethodRenew was renamed.
//
// Deprecated: use [agent.Renew].
const MethodRenew = "renew"

// MethodResolve was renamed.
//
// Deprecated: use [agent.Resolve].
const MethodResolve = "resolve"

// MethodSignal was renamed.
//
// Deprecated: use [agent.Signal].
const MethodSignal = "signal"

// MethodSink was renamed.
//
// Deprecated: use [agent.ListenUDP].
const MethodSink = "listen-udp"

// MethodSpray was renamed.
//
// Deprecated: use [agent.SendUDP].
const MethodSpray = "send-udp"

// MethodUsage was renamed.
//
// Deprecated: use [agent.ReadUsage].
const MethodUsage = "read-usage"

// MethodWipe was renamed.
//
// Deprecated: use [agent.WipeData].
const MethodWipe = "wipe-data"
