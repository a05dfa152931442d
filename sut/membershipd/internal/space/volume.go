package space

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
	return min(max(v.Size/reserveDivisor, minReserve), maxReserve, v.Size/2)
}

// Exhausted reports whether free space is below the level at which a node steps out.
func (v Volume) Exhausted() bool { return v.Free < v.exhaustedLevel() }

// A Purpose classifies a write, and determines how much of the reserve it may use.
type Purpose int

// The purposes. Writes that must never be refused bypass the budget.
const (
	Add      Purpose = iota // new data, which must leave the reserve free
	Maintain                // a write that helps to read, change or remove data may use half of the reserve
)

// floor returns the free space that must remain after a write with the given purpose.
func (v Volume) floor(p Purpose) int64 {
	if p == Maintain {
		return v.exhaustedLevel()
	}
	return v.Reserve()
}

// The free space thresholds. The package comment describes what happens at each.

func (v Volume) ampleLevel() int64     { return v.Reserve() * 5 / 4 }
func (v Volume) isShort() bool         { return v.Free < v.Reserve() }
func (v Volume) overdraftLevel() int64 { return v.Reserve() * 2 / 3 }
func (v Volume) exhaustedLevel() int64 { return v.Reserve() / 2 }
