package compose

import (
	"context"
	"net"
	"slices"

	sockets "github.com/shirou/gopsutil/v4/net"
	"github.com/shirou/gopsutil/v4/process"
)

// Dialer implements app.Project.
func (*Project) Dialer(ctx context.Context, accepted net.Conn) (pids []int) {
	from, to := accepted.RemoteAddr().(*net.TCPAddr), accepted.LocalAddr().(*net.TCPAddr)
	all, _ := sockets.ConnectionsWithContext(ctx, "tcp") // it is not found then
	i := slices.IndexFunc(all, func(c sockets.ConnectionStat) bool {
		return int(c.Laddr.Port) == from.Port && int(c.Raddr.Port) == to.Port && c.Pid > 0
	})
	if i < 0 {
		return nil
	}
	for pid := all[i].Pid; pid > 0 && !slices.Contains(pids, int(pid)); {
		pids = append(pids, int(pid))
		pid, _ = (&process.Process{Pid: pid}).PpidWithContext(ctx) // not positive if it has ended
	}
	return pids
}
