// Package descriptors is the budget for the file descriptors of a node. A store that cannot open a file ends the
// node, so every other use stops earlier.
//
// The kernel gives out the lowest free number. A use that takes no number above its line therefore leaves all of
// those to the store, and nothing needs counting.
package descriptors

import "github.com/unibus/unibus/sut/proc"

// A Use is the line below which it may take descriptors, in sixteenths of the limit.
type Use int

// The uses that can do without.
const (
	Blocks       Use = 10 // held open to verify them at each read
	manyReplicas Use = 11 // see ReplicaFits
	Clients      Use = 12 // also websockets, leaf nodes and the server's monitoring
	Cluster      Use = 13 // incoming routes and health checks
	replicas     Use = 14
)

// Fits reports whether the use may take another descriptor.
func (u Use) Fits() bool { return lowestFree() < proc.FileLimit()/16*int(u) }

// Scarce reports whether ReplicaFits can be false.
func Scarce() bool { return !manyReplicas.Fits() }

// ReplicaFits reports whether the node can take a new stream or consumer. stores counts its streams and Raft logs.
// Many of those stop before they lock out the client that could delete them. A few are not stopped by clients.
func ReplicaFits(stores func() int) bool {
	return !Scarce() || replicas.Fits() && stores() < proc.FileLimit()/4
}

// MaxClients is how many connections of clients a node takes at best.
func MaxClients() int { return proc.FileLimit() / 2 }

// MaxBlocks is how many blocks stay open at best. They come first at a start, and give nothing back.
func MaxBlocks() int { return proc.FileLimit() / 4 }

// MaxIO is how many reads and writes may run at once. Each can open a file, from the reserve.
func MaxIO() int { return proc.FileLimit() / 16 }
