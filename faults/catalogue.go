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
	byNftables = "nftables: a table that its owner's death removes, with elements that expire unless renewed"
	byNFQUEUE  = "NFQUEUE with bypass: the agent handles each packet; rules are in an owned nftables table"
	byPtrace   = "ptrace: code in the daemon's memory (vDSO) adds an offset that expires"
	byCgroup   = "the agent sets a limit of the daemon's control group"
)

// Definitions lists all faults and operator actions.
func Definitions() []Definition {
	return slices.Concat(Catalogue(), []Definition{
		cutAll("cut-gateways", "drops all packets between the victims and other clusters; routes and leaf links work",
			cluster.LinkGateway),
		cutAll("cut-leafs", "drops all packets on the victims' leaf links, at a hub or at a leaf; other links work",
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
		catalogueEntry("kill", "process", "ends the daemon with SIGKILL; healing starts it again",
			bySignal, 1, Kill()).withTraits(EndsProcess | traitKills),
		catalogueEntry("stop", "process", "ends the daemon with SIGTERM and waits for its exit; healing starts it again",
			bySignal, 1, Stop()).withTraits(EndsProcess),
		catalogueEntry("pause", "process", "freezes the daemon with SIGSTOP, sockets open; healing sends SIGCONT",
			bySignal, 1, Pause()),
		catalogueEntry("restart", "process", "ends the daemon with SIGTERM and starts it again at once",
			bySignal, 1, Restart()).withTraits(EndsProcess),
		catalogueEntry("wipe", "disk",
			"empties the data directory; a daemon that runs is killed first, and healing starts it",
			"the agent removes the files", 1, Wipe()).withTraits(EndsProcess | traitKills | LosesData).
			withParamSet(noParams(withStopFirst(killAndWait(), Wipe()))),
		catalogueEntry("power-failure", "disk",
			"kills the daemon and drops about half of its unsynced pages and directory entries",
			byFUSE, 1, PowerFailure(cluster.PowerLoss{Seed: 1, KeepPercent: 50})).
			withTraits(EndsProcess | traitKills | traitCutsPower).withParamSet(powerParamSet()),
		catalogueEntry("disk-full", "disk", "fills the disk: writes fail with ENOSPC, and freed space is taken at once",
			byFUSE, 1, DiskFull()).withTraits(traitFailsDisk).withParamSet(fullDisk()),
		catalogueEntry("fsync-error", "disk", "fails fsync with EIO; as on Linux, the affected pages are never written",
			byFUSE, 1, FsyncError()).withTraits(traitFailsDisk).withParamSet(failingDisk(cluster.DiskSyncError)),
		catalogueEntry("write-error", "disk", "fails writes with EIO",
			byFUSE, 1, WriteError()).withTraits(traitFailsDisk).withParamSet(failingDisk(cluster.DiskWriteError)),
		catalogueEntry("read-error", "disk", "fails reads with EIO",
			byFUSE, 1, ReadError()).withTraits(traitFailsDisk).withParamSet(failingDisk(cluster.DiskReadError)),
		catalogueEntry("slow-fsync", "disk", "delays each fsync by 100 +- 20 ms",
			byFUSE, 1, SlowFsync(DefaultDelay, DefaultJitter, 0)).withParamSet(delayingDisk(cluster.DiskSlowSync)),
		catalogueEntry("lying-fsync", "disk", "reports success for each fsync and makes nothing durable",
			byFUSE, 1, LyingFsync()).withParamSet(failingDisk(cluster.DiskLyingSync)),
		catalogueEntry("slow-read", "disk", "delays each read by 100 +- 20 ms",
			byFUSE, 1, SlowRead(DefaultDelay, DefaultJitter, 0)).withParamSet(delayingDisk(cluster.DiskSlowRead)),
		catalogueEntry("kill-and-wipe", "disk",
			"kills the daemon and empties its data directory; healing starts it with nothing",
			"SIGKILL, then the agent removes the files", 1, KillAndWipe()).withTraits(EndsProcess | traitKills | LosesData),
		catalogueEntry("isolate", "network",
			"drops all packets between the node and every other node; clients still reach it",
			byNftables, 1, Isolate()).withParamSet(onAnyLink(Isolate(), CutClients())),
		catalogueEntry("cut-links", "network",
			"drops all packets between the victims; every other node still reaches each of them",
			byNftables, 2, CutLinks()).withParamSet(onNodeLinks(CutLinks())),
		catalogueEntry("packet-loss", "network", "drops 5% of the packets between the node and the others, in each direction",
			byNFQUEUE, 1, PacketLoss(DefaultLoss)).withParamSet(byChance(DefaultLoss, lossOf)),
		catalogueEntry("latency", "network", "delays packets from the node to the others by 100 +- 20 ms, in order",
			byNFQUEUE, 1, Latency(DefaultDelay, DefaultJitter, 0)).withParamSet(latencyParamSet()),
		catalogueEntry("duplicate-packets", "network", "delivers 5% of the packets between the node and the others twice",
			byNFQUEUE, 1, DuplicatePackets(DefaultDuplicate)).withParamSet(byChance(DefaultDuplicate, duplicatesOf)),
		catalogueEntry("corrupt-packets", "network", "flips one bit in 5% of the packets between the node and the others",
			byNFQUEUE, 1, CorruptPackets(DefaultCorrupt)).withParamSet(byChance(DefaultCorrupt, corruptionOf)),
		catalogueEntry("reorder-packets", "network", "delays packets by 20 ms and lets 25% of them overtake the rest",
			byNFQUEUE, 1, ReorderPackets(DefaultReorder)).withParamSet(byChance(DefaultReorder, reorderingOf)),
		catalogueEntry("limit-bandwidth", "network",
			"limits what the node sends, and what each other node sends to it, to 2 Mbit/s",
			byNFQUEUE, 1, LimitBandwidth(DefaultBandwidth)).withParamSet(bandwidthParamSet()),
		catalogueEntry("reset-connections", "network",
			"answers every TCP packet between the node and the others with RST, at both "+
				"ends",
			byNftables, 1, ResetConnections()).withParamSet(onAnyLink(ResetConnections(), resetClients())),
		catalogueEntry("half-open", "network",
			"silently drops the packets of all open connections to other nodes; new ones work",
			byNftables, 1, HalfOpen()).withParamSet(onNodeLinks(HalfOpen())),
		catalogueEntry("dns-failure", "network", "drops the node's DNS queries",
			byNftables, 1, DNSFailure()),
		catalogueEntry("partition", "network",
			"drops all packets between the victims and the others; each half stays connected",
			byNftables, 1, Partition()).withParamSet(onAnyLink(Partition(), CutClients())),
		catalogueEntry("cut-routes", "network", "drops route traffic between the node and the others; all other ports work",
			byNftables, 1, CutRoutes()),
		catalogueEntry("cut-clients", "network", "drops all client traffic of the node; its routes work",
			byNftables, 1, CutClients()),
		catalogueEntry("majority-ring", "network",
			"lets each node hear a majority, no two the same; of three nodes, no two can "+
				"connect",
			byNftables, 3, MajorityRing()).withParamSet(onNodeLinks(MajorityRing())),
		catalogueEntry("clock-forward", "clock", "moves the daemon's clock one hour ahead",
			byPtrace, 1, ClockJump(DefaultJump)).withTraits(MovesClock).withParamSet(jumpParamSet(1)),
		catalogueEntry("clock-back", "clock", "moves the daemon's clock one hour back",
			byPtrace, 1, ClockJump(-DefaultJump)).withTraits(MovesClock).withParamSet(jumpParamSet(-1)),
		catalogueEntry("clock-strobe", "clock",
			"moves the daemon's clock every 250 ms: right, 30 s ahead, right, 30 s behind",
			byPtrace, 1, ClockStrobe(DefaultSwing, DefaultPeriod)).withTraits(MovesClock).withParamSet(strobeParamSet()),
		catalogueEntry("clock-drift", "clock", "runs the daemon's clock 10% too fast",
			byPtrace, 1, ClockDrift(DefaultDrift)).withTraits(MovesClock).withParamSet(driftParamSet()),
		catalogueEntry("limit-cpu", "resources", "limits the daemon to 5% of one processor",
			byCgroup, 1, LimitCPU(DefaultCPU)).withParamSet(cpuParamSet()),
		catalogueEntry("oom-kill", "resources",
			"lowers the daemon's memory limit until the kernel kills it; healing starts it again",
			byCgroup, 1, OOMKill()).withTraits(EndsProcess | traitKills),
		catalogueEntry("out-of-descriptors", "resources", "lets the daemon open no more files or connections",
			"the agent lowers the daemon's RLIMIT_NOFILE to what is in use (prlimit)", 1, OutOfDescriptors()),
		catalogueEntry("out-of-threads", "resources",
			"lets the daemon start no more threads; a Go program that needs one exits",
			byCgroup, 1, OutOfThreads()),
		catalogueEntry("drop-inbound", "network", "drops what other nodes send to the node; what it sends arrives",
			byNftables, 1, DropInbound()).withParamSet(onAnyLink(DropInbound(), dropClients(Inbound))),
		catalogueEntry("drop-outbound", "network", "drops what the node sends to other nodes; what they send arrives",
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
