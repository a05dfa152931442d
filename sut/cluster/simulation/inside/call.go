package inside

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

// machine is the number of a simulated machine. It is also the fault agent of that machine.
type machine uint32

// Call implements cluster.Agent. It also takes the methods of package control.
func (m machine) Call(ctx context.Context, method string, params, result any) error {
	b, err := json.Marshal(params)
	if err != nil {
		return fmt.Errorf("ask the simulator for %s: %w", method, err)
	}
	var a control.Answer
	if err := json.Unmarshal(m.call(method, b), &a); err != nil {
		return fmt.Errorf("read the simulator's answer to %s: %w", method, err)
	}
	if a.Took > 0 && !await.Sleep(ctx, a.Took) {
		return fmt.Errorf("ask the simulator for %s: %w", method, ctx.Err())
	}
	return a.Decode(method, result)
}
