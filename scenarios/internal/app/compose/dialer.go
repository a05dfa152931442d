package compose

import (
	"context"
	"net"
	"slices"

	sockets "github.com/shirou/gopsutil/v4/net"
	"github.com/shirou/gopsutil/v4/process"
)

// Dialer implements app.Project. It finds the connection's other end in the operating system's socket table, and
// returns the ID of the process that owns it, followed by the IDs of its ancestors.
func (*Project) Dialer(ctx context.Context, accepted net.Conn) (pids []int) {
	from, to := accepted.RemoteAddr().(*net.TCPAddr), accepted.LocalAddr().(*net.TCPAddr)
	conns, _ := sockets.ConnectionsWithContext(ctx, "tcp") // after an error, the search below finds nothing
	i := slices.IndexFunc(conns, func(c sockets.ConnectionStat) bool {
		return int(c.Laddr.Port) == from.Port && int(c.Raddr.Port) == to.Port && c.Pid > 0
	})
	if i < 0 {
		return nil
	}
	for pid := conns[i].Pid; pid > 0 && !slices.Contains(pids, int(pid)); {
		pids = append(pids, int(pid))
		pid, _ = (&process.Process{Pid: pid}).PpidWithContext(ctx) // not positive if the process has exited
	}
	return pids
}
