// Package descriptors budgets a node's file descriptors. The node stops if its store cannot open a file, so every
// other use of descriptors is cut off before the process reaches its limit.
//
// The kernel always assigns the lowest free descriptor number. Each use has a threshold, and may take a descriptor
// only while the lowest free number is below it. The numbers above the highest threshold thus remain for the store,
// and no descriptors need to be counted. For example, with a limit of 1024, clients are refused once the numbers 0 to
// 767 are taken, and incoming routes once 0 to 831 are.
package descriptors

import "github.com/unibus/unibus/sut/base/proc"

// A Use is a kind of descriptor usage. Its value is its threshold, in sixteenths of the open file limit.
type Use int

// The uses that can be refused, in the order in which they are cut off.
const (
	Blocks       Use = 10 // message blocks that are held open so that they can be verified before a read
	manyReplicas Use = 11 // see ReplicaFits
	Clients      Use = 12 // clients, websockets, leaf nodes and the server's monitoring port
	Cluster      Use = 13 // incoming routes and health checks
	replicas     Use = 14 // see ReplicaFits
)

// HasRoom reports whether the use may take another descriptor.
func (u Use) HasRoom() bool { return lowestFree() < proc.FileLimit()/16*int(u) }

// Scarce reports whether descriptors are scarce enough that ReplicaFits may return false.
func Scarce() bool { return !manyReplicas.HasRoom() }

// ReplicaFits reports whether the node has descriptors for a new stream or consumer. stores returns the number of the
// node's streams and Raft logs.
//
// A node with many stores refuses new replicas before it refuses clients, so that a client can still connect and
// delete some. A node with few stores uses a threshold above that for clients, so that client connections alone cannot
// prevent new replicas.
func ReplicaFits(stores func() int) bool {
	if !Scarce() {
		return true
	}
	fewStores := proc.FileLimit() / 4
	return replicas.HasRoom() && stores() < fewStores
}

// MaxClients returns the upper limit on a node's client connections.
func MaxClients() int { return proc.FileLimit() / 2 }

// MaxBlocks returns the upper limit on message blocks that are held open. Blocks need this extra limit because they
// are opened first when a node starts, and are not closed to make room for other uses.
func MaxBlocks() int { return proc.FileLimit() / 4 }

// MaxIO returns the limit on concurrent disk reads and writes. Each of them may open a file, using the descriptors
// that are reserved for the store.
func MaxIO() int { return proc.FileLimit() / 16 }
