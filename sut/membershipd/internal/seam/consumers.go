package seam

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// RestartAckWait looks for unacknowledged messages of an account that were delivered after the given
// time. Their ack wait begins again now. It returns how many there were.
func RestartAckWait(account *server.Account, after time.Time) (restarted int, err error) {
	for _, m := range Machines(account) {
		m.Ledgers().All(func(l Ledger) {
			for _, p := range l.Pending() {
				if p.Timestamp > after.UnixNano() {
					p.Timestamp = time.Now().UnixNano()
					restarted++
				}
			}
		})
	}
	return restarted, Resolved()
}
