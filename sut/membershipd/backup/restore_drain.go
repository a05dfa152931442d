package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// drainWatch is how long a stream that cannot be paused must copy nothing before it is replaced.
const drainWatch = time.Second

// pauseReplaced stops the replaced streams from draining their origins, so that the saved file has every
// message that they have taken. It fails if a stream cannot be stopped and is still copying.
func (r *restoration) pauseReplaced(ctx context.Context) error {
	return abreast(slices.Collect(maps.Values(r.existing)), func(old live) error {
		name := old.Config.Name
		var drained []origin
		err := insistFor(ctx, silence, func() (err error) {
			drained, err = old.Config.drainedOrigins(ctx, r.c)
			return err
		})
		if err != nil {
			return fmt.Errorf("the present stream %s: %w", name, err)
		}
		if old.Config.pauseDraining(ctx, r.c, drained) {
			return nil
		}
		before, err := visit(ctx, r.c, name)
		if err != nil {
			return err
		}
		await.Sleep(ctx, drainWatch)
		after, err := visit(ctx, r.c, name)
		if err != nil {
			return err
		}
		return fetch(ctx, r.c, name, before.State.Last+1, after.State.Last, func(e entry) error {
			if from := old.Config.drainedFrom(e, drained); from != "" {
				return fmt.Errorf("the present stream %s takes messages out of %s, and its consumer there cannot be "+
					"paused: stop the publishers of %[2]s first", name, from)
			}
			return nil
		})
	})
}

// resumeAll ends the pauses of this run and of earlier runs. It also looks at the restored streams' own
// consumers, because a stream may have been saved while one of them was paused.
func (r *restoration) resumeAll(ctx context.Context) {
	ctx = context.WithoutCancel(ctx)
	var configs []config
	for _, s := range slices.Concat(r.streams, r.earlier) {
		configs = append(configs, s.config)
	}
	for _, old := range r.existing {
		configs = append(configs, old.Config)
	}
	for _, c := range configs {
		if err := r.resume(ctx, c); err != nil {
			r.warn(fmt.Sprintf("stream %s: %v", c.Name, err))
		}
	}
}

func (r *restoration) resume(ctx context.Context, c config) error {
	if c.Retention != "limits" {
		if err := resumeFeeds(ctx, r.c, c.Name, func(*reader) bool { return true }); err != nil {
			return err
		}
	}
	drained, err := c.drainedOrigins(ctx, r.c)
	if err != nil {
		drained = c.origins() // an origin's consumers may answer although the origin does not
	}
	return c.resumeDraining(ctx, r.c, drained)
}
