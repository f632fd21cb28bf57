package daemon

import (
	"context"

	"kontiki/internal/base/coalesce"
	"kontiki/internal/base/disk"
)

var flushes coalesce.Group[struct{}, struct{}]

// Flush writes to disk what the engine has just stored. The engine syncs its records of images and volumes but not their files, so
// after a power failure it would use truncated files, and never fetch or copy them again.
//
// Only root can open the engine's directory, so Flush syncs all file systems. One of them may hang, so it waits for a limited time.
func (cli *Client) Flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cli.Limits.Flush)
	defer cancel()
	_, _ = flushes.Do(ctx, struct{}{}, func() (struct{}, error) { // after a timeout, the sync continues
		disk.SyncAll()
		return struct{}{}, nil
	})
}
