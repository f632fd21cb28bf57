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

// youngError wraps an errs.Error for a container that has not run long enough to count as healthy.
type youngError struct{ error }

// Young reports that this does not count as a failed check.
func (youngError) Young() bool { return true }

func (e youngError) Unwrap() error { return e.error }

// slowError wraps an errs.Error for an application that received a request and did not respond in time.
type slowError struct{ error }

// Sent reports that the application received the request. A retry on another replica would take just as long.
func (slowError) Sent() bool { return true }

// Slow reports that the response timed out.
func (slowError) Slow() bool { return true }

func (e slowError) Unwrap() error { return e.error }

// sentError wraps an errs.Error for a request that got no response but may have reached the application.
type sentError struct{ error }

// Sent reports that the application may have received the request, so a retry may be unsafe.
func (sentError) Sent() bool { return true }

func (e sentError) Unwrap() error { return e.error }
