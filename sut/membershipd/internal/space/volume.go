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

// A Purpose says how full the volumes may be for a write.
type Purpose int

// The purposes. A write that must never be refused does not ask.
const (
	Add      Purpose = iota // new data, which stay out of the reserve
	Maintain                // a write that helps to read, change or remove data may use half of the reserve
	purposes
)

func (v Volume) room(p Purpose) int64 {
	if p == Maintain {
		return v.Free - v.Reserve()/2
	}
	return v.Free - v.Reserve()
}
