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
	var unreached *url.Error
	if errors.As(err, &unreached) {
		message = strings.TrimSuffix(message, ": "+unreached.Error())
	}
	return message
}
