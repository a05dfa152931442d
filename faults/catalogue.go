package faults

import (
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/cluster"
)

// EndsDaemon reports whether the fault of that name ends the daemon, or hits one that had ended.
// After any other fault a leader may run on without its peers.
func EndsDaemon(fault string) bool {
	d, _ := Lookup(fault)
	return d.Has(EndsProcess)
}

// How faults are made.
const (
	bySignal   = "the agent signals the daemon from within the node's PID namespace; the backend starts it again"
	byFUSE     = "the data directory is a FUSE file system, served from outside the container"
	byNftables = "nftables rules, which are removed if the agent dies and expire unless it renews them"
	byNFQUEUE  = "NFQUEUE with bypass: the agent handles each packet; rules are in an owned nftables table"
	byPtrace   = "ptrace: code in the daemon's memory (vDSO) adds an offset that expires"
	byCgroup   = "the agent sets a limit of the daemon's cgroup"
)

// Definitions lists all faults and operator actions.
func Definitions() []Definition {
	return slices.Concat(Catalogue(), []Definition{
		cutAll("cut-gateways",
			"drops all packets between the target nodes and other clusters; routes and leaf node connections still work",
			cluster.LinkGateway),
		cutAll("cut-leafs",
			"drops all packets on the target's leaf node connections, on a hub or a leaf; other connections still work",
			cluster.LinkLeaf),
		defineDamage(),
		defineCrash(),
		defineTornWrite(),
		defineWrongDisk(),
	}, operatorActions(), applicationFaults())
}

// Catalogue lists the faults that need nothing but nodes of one cluster. Each has a
// [Definition.New]. Programs draw from it by position, so it does not change. [Definitions] lists
// everything.
func Catalogue() []Definition {
	return []Definition{
		catalogueEntry("kill", "process", "kills the server with SIGKILL; healing restarts it",
			bySignal, 1, Kill()).withTraits(EndsProcess | traitKills),
		catalogueEntry("stop", "process", "stops the server with SIGTERM and waits for it to exit; healing restarts it",
			bySignal, 1, Stop()).withTraits(EndsProcess),
		catalogueEntry("pause", "process", "freezes the server with SIGSTOP, leaving its sockets open; healing sends SIGCONT",
			bySignal, 1, Pause()),
		catalogueEntry("restart", "process", "stops the server with SIGTERM and restarts it immediately",
			bySignal, 1, Restart()).withTraits(EndsProcess),
		catalogueEntry("wipe", "disk",
			"empties the data directory; a running server is killed first, and healing restarts it",
			"the agent removes the files", 1, Wipe()).withTraits(EndsProcess | traitKills | LosesData).
			withParamSet(noParams(withStopFirst(killAndWait(), Wipe()))),
		catalogueEntry("power-failure", "disk",
			"kills the server and discards about half of its unsynced pages and directory entries",
			byFUSE, 1, PowerFailure(cluster.PowerLoss{Seed: 1, KeepPercent: 50})).
			withTraits(EndsProcess | traitKills | traitCutsPower).withParamSet(powerParamSet()),
		catalogueEntry("disk-full", "disk", "fills the disk: writes fail with ENOSPC, even after files are deleted",
			byFUSE, 1, DiskFull()).withTraits(traitFailsDisk).withParamSet(fullDisk()),
		catalogueEntry("fsync-error", "disk", "fails fsync with EIO; as on Linux, the affected pages are never written",
			byFUSE, 1, FsyncError()).withTraits(traitFailsDisk).withParamSet(failingDisk(cluster.DiskSyncError)),
		catalogueEntry("write-error", "disk", "fails writes with EIO",
			byFUSE, 1, WriteError()).withTraits(traitFailsDisk).withParamSet(failingDisk(cluster.DiskWriteError)),
		catalogueEntry("read-error", "disk", "fails reads with EIO",
			byFUSE, 1, ReadError()).withTraits(traitFailsDisk).withParamSet(failingDisk(cluster.DiskReadError)),
		catalogueEntry("slow-fsync", "disk", "delays each fsync by 100 +- 20 ms",
			byFUSE, 1, SlowFsync(DefaultDelay, DefaultJitter, 0)).withParamSet(delayingDisk(cluster.DiskSlowSync)),
		catalogueEntry("lying-fsync", "disk", "reports success for each fsync without making the data durable",
			byFUSE, 1, LyingFsync()).withParamSet(failingDisk(cluster.DiskLyingSync)),
		catalogueEntry("slow-read", "disk", "delays each read by 100 +- 20 ms",
			byFUSE, 1, SlowRead(DefaultDelay, DefaultJitter, 0)).withParamSet(delayingDisk(cluster.DiskSlowRead)),
		catalogueEntry("kill-and-wipe", "disk",
			"kills the server and empties its data directory; healing restarts it with no data",
			"SIGKILL, then the agent removes the files", 1, KillAndWipe()).withTraits(EndsProcess | traitKills | LosesData),
		catalogueEntry("isolate", "network",
			"drops all packets between the node and every other node; clients still reach it",
			byNftables, 1, Isolate()).withParamSet(onAnyLink(Isolate(), CutClients())),
		catalogueEntry("cut-links", "network",
			"drops all packets between the target nodes; every other node still reaches each of them",
			byNftables, 2, CutLinks()).withParamSet(onNodeLinks(CutLinks())),
		catalogueEntry("packet-loss", "network", "drops 5% of the packets between the node and the others, in each direction",
			byNFQUEUE, 1, PacketLoss(DefaultLoss)).withParamSet(byChance(DefaultLoss, lossOf)),
		catalogueEntry("latency", "network",
			"delays packets from the node to the others by 100 +- 20 ms, without reordering them",
			byNFQUEUE, 1, Latency(DefaultDelay, DefaultJitter, 0)).withParamSet(latencyParamSet()),
		catalogueEntry("duplicate-packets", "network", "delivers 5% of the packets between the node and the others twice",
			byNFQUEUE, 1, DuplicatePackets(DefaultDuplicate)).withParamSet(byChance(DefaultDuplicate, duplicatesOf)),
		catalogueEntry("corrupt-packets", "network", "flips one bit in 5% of the packets between the node and the others",
			byNFQUEUE, 1, CorruptPackets(DefaultCorrupt)).withParamSet(byChance(DefaultCorrupt, corruptionOf)),
		catalogueEntry("reorder-packets", "network", "delays packets by 20 ms and lets 25% of them overtake the rest",
			byNFQUEUE, 1, ReorderPackets(DefaultReorder)).withParamSet(byChance(DefaultReorder, reorderingOf)),
		catalogueEntry("limit-bandwidth", "network",
			"limits the node's outbound traffic, and the traffic from each other node to it, to 2 Mbit/s",
			byNFQUEUE, 1, LimitBandwidth(DefaultBandwidth)).withParamSet(bandwidthParamSet()),
		catalogueEntry("reset-connections", "network",
			"answers every TCP packet between the node and the others with RST, at both "+
				"ends",
			byNftables, 1, ResetConnections()).withParamSet(onAnyLink(ResetConnections(), resetClients())),
		catalogueEntry("half-open", "network",
			"silently drops the packets of all open connections to other nodes; new connections work",
			byNftables, 1, HalfOpen()).withParamSet(onNodeLinks(HalfOpen())),
		catalogueEntry("dns-failure", "network", "drops the node's DNS queries",
			byNftables, 1, DNSFailure()),
		catalogueEntry("partition", "network",
			"drops all packets between the target nodes and the other nodes; each side stays connected internally",
			byNftables, 1, Partition()).withParamSet(onAnyLink(Partition(), CutClients())),
		catalogueEntry("cut-routes", "network", "drops route traffic between the node and the others; all other ports work",
			byNftables, 1, CutRoutes()),
		catalogueEntry("cut-clients", "network", "drops all traffic between the node and its clients; its routes still work",
			byNftables, 1, CutClients()),
		catalogueEntry("majority-ring", "network",
			"lets each node receive packets from a different majority; with three nodes, no two can connect",
			byNftables, 3, MajorityRing()).withParamSet(onNodeLinks(MajorityRing())),
		catalogueEntry("clock-forward", "clock", "moves the server's clock one hour ahead",
			byPtrace, 1, ClockJump(DefaultJump)).withTraits(MovesClock).withParamSet(jumpParamSet(1)),
		catalogueEntry("clock-back", "clock", "moves the server's clock one hour back",
			byPtrace, 1, ClockJump(-DefaultJump)).withTraits(MovesClock).withParamSet(jumpParamSet(-1)),
		catalogueEntry("clock-strobe", "clock",
			"changes the server's clock every 250 ms: correct, 30 s ahead, correct, 30 s behind",
			byPtrace, 1, ClockStrobe(DefaultSwing, DefaultPeriod)).withTraits(MovesClock).withParamSet(strobeParamSet()),
		catalogueEntry("clock-drift", "clock", "runs the server's clock 10% too fast",
			byPtrace, 1, ClockDrift(DefaultDrift)).withTraits(MovesClock).withParamSet(driftParamSet()),
		catalogueEntry("limit-cpu", "resources", "limits the server to 5% of one CPU",
			byCgroup, 1, LimitCPU(DefaultCPU)).withParamSet(cpuParamSet()),
		catalogueEntry("oom-kill", "resources",
			"lowers the server's memory limit until the kernel kills it; healing restarts it",
			byCgroup, 1, OOMKill()).withTraits(EndsProcess | traitKills),
		catalogueEntry("out-of-descriptors", "resources", "prevents the server from opening more files or connections",
			"the agent lowers the daemon's RLIMIT_NOFILE to what is in use (prlimit)", 1, OutOfDescriptors()),
		catalogueEntry("out-of-threads", "resources",
			"prevents the server from starting more threads; a Go program exits if it needs another thread",
			byCgroup, 1, OutOfThreads()),
		catalogueEntry("drop-inbound", "network",
			"drops packets from other nodes to the node; its outbound packets still arrive",
			byNftables, 1, DropInbound()).withParamSet(onAnyLink(DropInbound(), dropClients(Inbound))),
		catalogueEntry("drop-outbound", "network",
			"drops packets from the node to other nodes; its inbound packets still arrive",
			byNftables, 1, DropOutbound()).withParamSet(onAnyLink(DropOutbound(), dropClients(Outbound))),
	}
}

// defined saves making all definitions for each lookup: plans look up thousands of steps.
var defined struct {
	sync.Once
	all []Definition
}

// Lookup finds a fault of the catalogue by its name, or by a former one.
func Lookup(name string) (Definition, bool) {
	defined.Do(func() { defined.all = Definitions() })
	for _, d := range defined.all {
		if d.Name == name || slices.Contains(formerNames[d.Name], name) {
			return d, true
		}
	}
	return Definition{}, false
}
