package seam

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// RestartAckWait looks for unacknowledged messages of an account that were delivered after the given
// time. Their ack wait begins again now. It returns how many there were.
func RestartAckWait(account *server.Account, after time.Time) (restarted int, err error) {
	err = changeConsumers(account, "pending", func(pending *map[uint64]*server.Pending) {
		for _, p := range *pending {
			if p.Timestamp > after.UnixNano() {
				p.Timestamp = time.Now().UnixNano()
				restarted++
			}
		}
	})
	return restarted, err
}

// changeConsumers changes one field of each consumer of an account, under the consumer's lock.
func changeConsumers[T any](account *server.Account, name string, change func(field *T)) error {
	consumer, err := consumerType()
	if err != nil {
		return err
	}
	for _, stream := range streamsOf(account) {
		for _, c := range consumersOf(stream) {
			fields := reflect.NewAt(consumer, c).Elem()
			mu, errLock := Field[sync.RWMutex](fields, "mu")
			field, err := Field[T](fields, name)
			if err := errors.Join(errLock, err); err != nil {
				return err
			}
			mu.Lock()
			change(field)
			mu.Unlock()
		}
	}
	return nil
}

// consumerType finds the type of Account.js.streams[name].consumers[name].
func consumerType() (reflect.Type, error) {
	t := reflect.TypeFor[server.Account]()
	for _, name := range []string{"js", "streams", "consumers"} {
		f, ok := t.FieldByName(name)
		for t = f.Type; ok && (t.Kind() == reflect.Pointer || t.Kind() == reflect.Map); {
			t = t.Elem()
		}
		if !ok || t.Kind() != reflect.Struct {
			return nil, fmt.Errorf("%w: %s has no field %q that leads to consumers", ErrServer, server.VERSION, name)
		}
	}
	return t, nil
}

//go:linkname streamsOf github.com/nats-io/nats-server/v2/server.(*Account).streams
func streamsOf(account *server.Account) []unsafe.Pointer

//go:linkname consumersOf github.com/nats-io/nats-server/v2/server.(*stream).getConsumers
func consumersOf(stream unsafe.Pointer) []unsafe.Pointer
