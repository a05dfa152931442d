package space

const (
	// MinSize is that of the smallest volume whose reserve holds what an idle node writes between two compactions.
	MinSize = 32 << 20

	minReserve, maxReserve = 64 << 20, 256 << 20
	reserveShare           = 20 // one part in so many
)

// A Volume is a file system, in bytes that the daemon can use. The zero value is an unknown one.
type Volume struct {
	Size int64 `json:"size"`
	Free int64 `json:"free"`
}

// Reserve is for the writes that a node cannot refuse: acks, removals, snapshots, compactions and its own records.
func (v Volume) Reserve() int64 {
	return min(max(v.Size/reserveShare, minReserve), maxReserve, v.Size/2)
}

// Exhausted reports whether so little is free that a node steps out.
func (v Volume) Exhausted() bool { return v.Free < v.last() }

// A Purpose says how full the volumes may be for a write.
type Purpose int

// The purposes. A write that must never be refused does not ask.
const (
	Add      Purpose = iota // new data, which stay out of the reserve
	Maintain                // a write that helps to read, change or remove data may use half of the reserve
)

// floor is the free space that a write must leave.
func (v Volume) floor(p Purpose) int64 {
	if p == Maintain {
		return v.last()
	}
	return v.Reserve()
}

// The levels of free space, as in the comment of the package.

func (v Volume) ample() int64     { return v.Reserve() * 5 / 4 }
func (v Volume) short() bool      { return v.Free < v.Reserve() }
func (v Volume) overdraft() int64 { return v.Reserve() * 2 / 3 }
func (v Volume) last() int64      { return v.Reserve() / 2 }
