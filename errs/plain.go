package errs

import (
	"errors"
	"net/url"
	"strings"
)

// Plain returns an error's message for display. For a failed HTTP request it omits the trailing URL and transport
// error.
func Plain(err error) string {
	message := From(err).Message
	if unreached, ok := errors.AsType[*url.Error](err); ok {
		message = strings.TrimSuffix(message, ": "+unreached.Error())
	}
	return message
}
