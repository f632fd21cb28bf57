package router

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"kontiki/internal/network"
)

// checkInterval is how often a daemon rereads the plan and verifies its rules without being asked.
const checkInterval = time.Second

// program is the interface that the router and the guard implement. The daemon calls one method at a time.
type program interface {
	// apply puts the plan into effect.
	apply(p *network.Plan) error
	// intact reports whether the rules of the last apply are still there.
	intact() (bool, error)
	// maintain runs after each check and updates the status. An error stops the daemon.
	maintain(status *network.Status) error
}

// daemon keeps a program in sync with the plan file.
type daemon struct {
	Config
	program program
	status  network.Status
}

// run serves until ctx is done. A value on wake triggers a check.
func (d *daemon) run(ctx context.Context, wake <-chan struct{}) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	socket := statusSocket{path: filepath.Join(d.Dir, d.Socket)}
	defer socket.close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	requests := make(chan net.Conn)
	listen := func() error {
		l, err := socket.listen()
		if err == nil {
			wg.Go(func() {
				if err := accept(ctx, l, requests); !errors.Is(err, net.ErrClosed) {
					cancel(err)
				}
			})
		}
		return err
	}
	if err := listen(); err != nil {
		return err
	}
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for request := net.Conn(nil); ; {
		err := d.check()
		if request != nil {
			_ = json.NewEncoder(request).Encode(d.status) // if the write fails, the node reports the missing response
			_ = request.Close()
			request = nil
		}
		if err != nil {
			return err
		}
		select {
		case request = <-requests:
		case <-wake:
		case <-tick.C:
			if !socket.isOwn() {
				if err := listen(); err != nil {
					d.Logger.Error("cannot restore the status socket", "error", err)
				}
			}
		case <-ctx.Done():
			if cause := context.Cause(ctx); errors.As(cause, new(*net.OpError)) {
				return cause
			}
			return nil
		}
	}
}

func accept(ctx context.Context, l net.Listener, requests chan<- net.Conn) error {
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		select {
		case requests <- conn:
		case <-ctx.Done():
			return conn.Close()
		}
	}
}

// check applies the plan if it has changed or its rules are gone.
func (d *daemon) check() error {
	previous := d.status.Error
	d.status.Error = ""
	if err := d.refresh(); err != nil {
		if d.status.Error = err.Error(); d.status.Error != previous {
			d.Logger.Error("cannot apply the network configuration", "error", err)
		}
	}
	return d.program.maintain(&d.status)
}

func (d *daemon) refresh() error {
	if d.status.Plan != "" {
		intact, err := d.program.intact()
		if err != nil {
			return err
		}
		if !intact {
			d.Logger.Warn("the firewall rules that isolate projects were removed; restoring them")
			d.status.Plan, d.status.Restored = "", time.Now()
		}
	}
	encoded, err := os.ReadFile(filepath.Join(d.Dir, network.PlanFile))
	if err != nil {
		return err
	}
	digest := network.Digest(encoded)
	if digest == d.status.Plan {
		return nil
	}
	var p network.Plan
	if err := json.Unmarshal(encoded, &p); err != nil {
		return fmt.Errorf("failed to decode the network configuration: %w", err)
	}
	if err := d.program.apply(&p); err != nil {
		return err
	}
	d.status.Plan = digest
	return nil
}
