package docker

// endedError says that a container has ended, and why. It wraps an error of the table.
type endedError struct{ error }

// Ended tells those who wait for the container that it will not come to anything.
func (endedError) Ended() bool { return true }

func (e endedError) Unwrap() error { return e.error }

// interruptedError says that a container was stopped while its engine was away. It wraps an error of the table.
type interruptedError struct{ error }

// Interrupted tells those who wait for the container that it has to be started again.
func (interruptedError) Interrupted() bool { return true }

func (e interruptedError) Unwrap() error { return e.error }

// restartingError says why a container ended that its engine is about to start again. It wraps an error of the table.
type restartingError struct{ error }

// Restarting tells those who wait for the container why it did not answer.
func (restartingError) Restarting() bool { return true }

func (e restartingError) Unwrap() error { return e.error }

// youngError says that a container has not run for long enough to count as healthy. It wraps an error of the table.
type youngError struct{ error }

// Young tells those who count failed checks that this is none.
func (youngError) Young() bool { return true }

func (e youngError) Unwrap() error { return e.error }

// slowError says that an application had a request and did not begin to answer in time. It wraps an error of the table.
type slowError struct{ error }

// Sent and Slow tell those who might send the request to another one: it would take as long there.
func (slowError) Sent() bool { return true }

// Slow reports that the time was up.
func (slowError) Slow() bool { return true }

func (e slowError) Unwrap() error { return e.error }

// sentError says that an application gave no answer to a request that it may have had. It wraps an error of the table.
type sentError struct{ error }

// Sent tells those who might send the request to another one.
func (sentError) Sent() bool { return true }

func (e sentError) Unwrap() error { return e.error }
