package simulation

import (
	"fmt"
	"math"
	"slices"
)

// network is what the overlay's packages net and runtime import. Addresses are ip<<16 | port.
var network = []hostFunc{
	{"listen", "li", func(c *call) errno {
		const firstPort, ports = 20000, 10000
		if c.full() {
			return errTooManyFiles
		}
		port := uint16(c.args[0])
		for port == 0 || c.listeners[port] != nil && uint16(c.args[0]) == 0 {
			c.ports++
			port = uint16(firstPort + c.ports%ports)
		}
		if c.listeners[port] != nil {
			return errAddrInUse
		}
		c.listeners[port] = &listener{}
		c.put32(1, c.open(&file{kind: fileListener, port: port}))
		return 0
	}},
	{"connect", "li", func(c *call) errno {
		if c.full() {
			return errTooManyFiles
		}
		c.put32(1, c.open(&file{kind: fileSocket, end: c.w.connect(c.Machine, c.resolveLoopback(c.args[0]))}))
		return 0
	}},
	// resolve sends one query for a name. It stores the address, and how long the program must wait.
	{"resolve", "iiii", func(c *call) errno {
		ip, took, e := c.lookUpName(c.str(0, 1), dnsQueryTimeout)
		c.put32(2, uint32(ip))
		c.put64(3, uint64(took))
		return e
	}},
	// A program calls woken first when it resumes. The result is the number of a signal that has come,
	// plus 256 if the program has to take new random state, which a branch from a snapshot needs,
	// plus 512 if it has to collect its garbage, plus 1024 if a signal without a handler ends it.
	{"woken", "i", func(c *call) errno {
		const newSeed, collect, fatal, seedSize = 256, 512, 1024, 32
		what := c.nextSignal()
		if c.FatalSignals {
			what |= fatal
		}
		if c.reseed {
			c.reseed = false
			c.random(c.mem[c.u32(0):][:seedSize])
			what |= newSeed
		}
		if c.mustCollect {
			c.mustCollect = false
			what |= collect
		}
		return what
	}},
	{"pause", "lii", func(c *call) errno { return c.pauseMicrosAt(c.args[0], c.u32(1), c.u32(2) != 0) }},
	// grow lets the program use its memory up to an address. The result is -1 if that is too much.
	{"grow", "l", func(c *call) errno {
		if !c.running.grow(c.args[0]) {
			return math.MaxUint32
		}
		c.running.mem.use(c.args[0])
		return 0
	}},
	// disk_delay begins an operation on a file. The result is a token for disk_wait, or 0 if the disk
	// is not slow.
	{"disk_delay", "ii", func(c *call) errno { return c.diskDelay(c.file(c.u32(0)), c.u32(1)) }},
	// disk_wait returns for how many nanoseconds to wait before asking again, and 0 when the operation
	// can go on.
	{"disk_wait", "i", func(c *call) errno { return c.diskWait(c.u32(0)) }},
	// control calls a method on a machine and returns the size of the answer, which answer then
	// copies.
	{"control", "iiiii", func(c *call) errno {
		c.answer = mustEncode(c.w.call(int(c.u32(0)), c.str(1, 2), c.bytes(3, 4)))
		return uint32(len(c.answer))
	}},
	{"answer", "i", func(c *call) errno {
		copy(c.mem[c.u32(0):], c.answer)
		c.answer = nil
		return 0
	}},
	{"status", "i", func(c *call) errno { return c.w.ends[c.file(c.u32(0)).end].err }},
	{"addrs", "iii", func(c *call) errno {
		if f := c.file(c.u32(0)); f.kind == fileListener {
			c.put64(1, c.ip<<16|uint64(f.port))
			c.put64(2, 0)
		} else {
			c.put64(1, c.w.ends[f.end].local)
			c.put64(2, c.w.ends[f.end].remote)
		}
		return 0
	}},
}

// hostModules has the functions that programs can import, by their module.
var hostModules = map[string][]hostFunc{"wasi_snapshot_preview1": wasi, "sim": slices.Concat(network, ed25519Funcs)}

// serve answers a call of m's program. A panic ends the program.
func (h *hostFunc) serve(m *Machine, args []uint64) errno {
	if m.time > m.w.now+int64(maxBusy) {
		panic(fmt.Sprintf("[FTL] %s has computed for %v without a pause", m.Name, maxBusy))
	}
	if h.f == nil {
		return errNoSystem
	}
	c := &m.running.call
	*c = call{m, m.running.mem.bytes(), args}
	return h.f(c)
}
