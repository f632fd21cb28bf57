package dump

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/disk"
)

// spaceInterval is the time between checks of the free space during a load.
const spaceInterval = 200 * time.Millisecond

// loadWithinReserve loads a dump, and gives up before it fills the disk of the live data, which would stop the server.
func (s Server) loadWithinReserve(ctx context.Context, im importer, f *file) (contents, error) {
	loading, cancel := context.WithCancelCause(ctx)
	poll := func(w io.Writer) (err error) {
		for err == nil && loading.Err() == nil {
			_, err = io.WriteString(w, "\n")
			_ = backoff.For(loading, spaceInterval) // the loop checks for the end
		}
		return err
	}
	figures, output := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() {
		s := s
		s.Log = io.Discard
		output.CloseWithError(s.run(ctx, step{name: "space", input: poll, output: output})) // an image without stat imports unchecked
	})
	wg.Go(func() {
		if err := awaitReserve(figures); err != nil {
			cancel(err)
		}
		_, _ = io.Copy(io.Discard, figures) // until the step has ended
	})
	if s.LowDisk != nil {
		wg.Go(func() { cancel(s.awaitLowStandby(loading)) })
	}
	loaded, err := im.load(loading, f)
	cancel(nil)
	wg.Wait()
	if cause := context.Cause(loading); err != nil && errors.Is(cause, disk.ErrReserve) {
		return loaded, cause
	}
	return loaded, err
}

// awaitLowStandby returns an error once a node that replicates the server has only its reserve left, or nil once ctx is done.
func (s Server) awaitLowStandby(ctx context.Context) error {
	for backoff.For(ctx, spaceInterval) == nil {
		if node := s.LowDisk(ctx); node != "" {
			return errs.New(errs.DiskFull, "%w on node %s, which has a copy of the database", disk.ErrReserve, node).WithHint("free up space on that node, and import again")
		}
	}
	return nil
}

// awaitReserve reads the output of step_space, and returns an error once only the reserve is free.
func awaitReserve(figures io.Reader) error {
	for {
		var free, total, blockSize int64
		if _, err := fmt.Fscanln(figures, &free, &total, &blockSize); err != nil {
			return nil
		}
		if err := checkReserve(free*blockSize, total*blockSize); err != nil {
			return err
		}
	}
}

// checkReserve returns an error if a disk of the total size has less than its reserve free.
func checkReserve(free, total int64) error {
	if reserve := disk.ReserveOf(total); total > 0 && free < reserve {
		return errs.New(errs.DiskFull, "%w; %d MiB is reserved for running services", disk.ErrReserve, reserve>>20).
			WithHint("free up space on the database's node, and import again")
	}
	return nil
}
