package daemon

import (
	"context"
	"time"

	"github.com/docker/docker/api/types/mount"

	"kontiki/internal/base/coalesce"
	"kontiki/internal/base/disk"
)

var flushes coalesce.Group[struct{}, struct{}]

// Flush writes to disk what the engine has just stored. The engine syncs its records of images and volumes but not their files, so
// after a power failure it would use truncated files, and never fetch or copy them again.
//
// Only root can open the engine's directory, so Flush syncs all file systems. One of them may hang, so it waits for a limited time.
func (cli *Client) Flush(ctx context.Context) { cli.flush(ctx, cli.Limits.Flush) }

// FlushData is like Flush, but waits longer, because an application's data can be large and cannot be fetched again.
func (cli *Client) FlushData(ctx context.Context) { cli.flush(ctx, cli.Limits.FlushData) }

func (cli *Client) flush(ctx context.Context, timeout time.Duration) {
	if !IsLocal(cli.Host()) {
		return
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := flushes.Do(limited, struct{}{}, func() (struct{}, error) { // after a timeout, the sync continues
		disk.SyncAll()
		return struct{}{}, nil
	})
	if err != nil && ctx.Err() == nil {
		cli.Config.Logger.Warn("a file system is slow to sync, so a power failure could damage the files that Docker has just written", "timeout", timeout)
	}
}

// ForgetVolume makes FlushNewVolumes treat the next volume of that name as new.
func (cli *Client) ForgetVolume(name string) { cli.mounted.Delete(name) }

// FlushNewVolumes calls Flush if a new container has a volume that this process has not mounted before, into which the engine may have
// copied the image's files. Other containers do not wait, because their predecessor has already stopped.
func (cli *Client) FlushNewVolumes(ctx context.Context, mounts []mount.Mount) {
	flush := false
	for _, m := range mounts {
		if m.Type == mount.TypeVolume {
			_, known := cli.mounted.LoadOrStore(m.Source, true)
			flush = flush || !known
		}
	}
	if flush {
		cli.Flush(ctx)
	}
}
