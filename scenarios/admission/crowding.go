package admission

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/sut/await"
)

// A cluster starts in a calm moment, and has its load later. So running clusters go on measuring. If
// they starve, they lower the number that the queue admits.
const (
	capacityFile = "capacity"
	starved      = 33 // mean pressure
	samplesAMean = 4
	watchEvery   = 4 * time.Second
	regainAfter  = 3 * time.Minute // without starving, for each further cluster
)

// watch measures until ctx ends.
func (q Queue) watch(ctx context.Context) {
	for {
		sum := 0.0
		for range samplesAMean {
			if !await.Sleep(ctx, q.watchEvery) {
				return
			}
			p, _ := q.Pressure() // 0 without a figure
			sum += p
		}
		if sum/samplesAMean >= starved && ctx.Err() == nil {
			q.lowerCapacity()
		}
	}
}

// lowerCapacity admits a quarter fewer clusters than run now. After an error only the pressure counts.
func (q Queue) lowerCapacity() {
	most := max(queue.Admitted(q.Dir)*3/4, 1)
	_ = os.WriteFile(filepath.Join(q.Dir, capacityFile), []byte(strconv.Itoa(most)), fileMode)
}

// capacity returns how many clusters may run at a time, and false if none has starved.
func (q Queue) capacity(now time.Time) (int, bool) {
	path := filepath.Join(q.Dir, capacityFile)
	st, err := os.Stat(path)
	if err != nil {
		return 0, false
	}
	text, _ := os.ReadFile(path)
	n, err := strconv.Atoi(string(text))
	return n + int(now.Sub(st.ModTime()).Abs()/regainAfter), err == nil
}
