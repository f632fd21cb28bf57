package docker

// endedError wraps an errs.Error that says why a container exited.
type endedError struct{ error }

// Ended reports that the container has exited and will not become healthy.
func (endedError) Ended() bool { return true }

func (e endedError) Unwrap() error { return e.error }

// interruptedError wraps an errs.Error for a container that was stopped during an engine outage.
type interruptedError struct{ error }

// Interrupted reports that the container must be started again.
func (interruptedError) Interrupted() bool { return true }

func (e interruptedError) Unwrap() error { return e.error }

// restartingError wraps an errs.Error for a container that exited and that the engine is about to restart.
type restartingError struct{ error }

// Restarting reports that the container is being restarted.
func (restartingError) Restarting() bool { return true }

func (e restartingError) Unwrap() error { return e.error }

// stillStartingError wraps an errs.Error for a container that has not run long enough to count as healthy.
type stillStartingError struct{ error }

// Young reports that the container is still starting, which does not count as a failed check.
func (stillStartingError) Young() bool { return true }

func (e stillStartingError) Unwrap() error { return e.error }
