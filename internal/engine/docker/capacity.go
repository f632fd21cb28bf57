package docker

import "context"

// Capacity implements engine.Engine.
func (e *Engine) Capacity(ctx context.Context) (memory, milliCPU int64, err error) {
	err = call(ctx, e.limits.call, "query the Docker engine's capacity", func(ctx context.Context) error {
		info, err := e.api.Info(ctx)
		memory, milliCPU = info.MemTotal, int64(info.NCPU)*1000
		return err
	})
	return memory, milliCPU, err
}
