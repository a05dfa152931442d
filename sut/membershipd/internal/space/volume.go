package space

// This file defines how much of a node's disk is kept free. Even removing data takes space, so a node that filled its
// disk could not recover. New data is therefore refused while a reserve is still left, and the levels below, all
// derived from that reserve, decide how the node reacts as its free space shrinks.

const (
	// MinSize is the smallest volume size whose reserve can hold what an idle node writes between two compactions.
	MinSize = 32 << 20

	minReserve, maxReserve = 64 << 20, 256 << 20
	reserveDivisor         = 20 // within those limits, the reserve is 1/reserveDivisor of the volume
)

// A Volume is the size and free space of a file system, in bytes available to the daemon. The zero value means
// unknown.
type Volume struct {
	Size int64 `json:"size"`
	Free int64 `json:"free"`
}

// Reserve returns the bytes set aside for writes that a node cannot refuse: acks, removals, snapshots, compactions and
// the node's own records.
func (v Volume) Reserve() int64 {
	reserve := min(max(v.Size/reserveDivisor, minReserve), maxReserve)
	return min(reserve, v.Size/2) // a small volume must keep room for data
}

// Exhausted reports whether free space is below the level at which a node steps out: it stops its server, if
// the cluster can do without it.
func (v Volume) Exhausted() bool { return v.Free < v.exhaustedLevel() }

// Ample reports whether free space is safely above the reserve. It is true if the volume is unknown.
func (v Volume) Ample() bool { return v.Free >= v.ampleLevel() }

// A Purpose classifies a write, and determines how much of the reserve it may use.
type Purpose int

// The purposes. Writes that must never be refused, such as acks, have none, because they are not checked.
const (
	PurposeAdd      Purpose = iota // new data, which must leave the reserve free
	PurposeMaintain                // a write that helps to read, change or remove data may use half of the reserve
)

// minFreeAfter returns the free space that must remain after a write with the given purpose.
func (v Volume) minFreeAfter(p Purpose) int64 {
	if p == PurposeMaintain {
		return v.exhaustedLevel()
	}
	return v.Reserve()
}

// ampleLevel is the free space with which a node counts towards a quorum that has room for a write. A node that was
// short must reach it to become healthy again, so that its health does not flap.
func (v Volume) ampleLevel() int64 { return v.Reserve() * 5 / 4 }

// isShort reports whether the reserve is in use, which makes the node unhealthy.
func (v Volume) isShort() bool { return v.Free < v.Reserve() }

// noNewDataLevel is the free space below which a node that the cluster needs takes no new data.
func (v Volume) noNewDataLevel() int64 { return v.Reserve() * 2 / 3 }

// exhaustedLevel is the threshold of [Volume.Exhausted].
func (v Volume) exhaustedLevel() int64 { return v.Reserve() / 2 }
