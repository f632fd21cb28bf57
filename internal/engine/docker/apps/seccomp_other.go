//go:build !linux

package apps

import "kontiki/errs"

func restrictedRawProfile() (string, error) {
	return "", errs.New(errs.Invalid, "on non-Linux nodes, the NET_RAW capability must be granted with kontiki host-rights grant").WithField("cap_add").WithHint("grant the capability, or remove NET_RAW from cap_add")
}
