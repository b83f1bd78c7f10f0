package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// exitError carries the exit code of a command that has already printed its result.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit code %d", int(e)) }

// usageError indicates an invalid command line or configuration. Its text must not contain argument
// values, because they may be secrets.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

// namePattern matches arguments that look like a command or flag name and so are safe to echo.
var namePattern = regexp.MustCompile(`^[a-z-]{1,40}$`)

// flagError converts a pflag error into a usageError, omitting any flag value that the original
// error quotes.
func flagError(err error) error {
	if e, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		return usagef("flag --%s needs a value", e.GetFlag().Name)
	}
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return usagef("flag --%s needs a value of type %s", e.GetFlag().Name, e.GetFlag().Value.Type())
	}
	e, ok := errors.AsType[*pflag.NotExistError](err)
	if ok && e.GetSpecifiedShortnames() == "" && namePattern.MatchString(e.GetSpecifiedName()) {
		return usagef("unknown flag: --%s", e.GetSpecifiedName())
	}
	return usagef("unknown flag")
}

// noArgs is like cobra.NoArgs but does not echo the argument.
func noArgs(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usagef("this command takes no arguments, only flags")
	}
	return nil
}

// remedyError is a connection error with advice for the operator.
type remedyError struct {
	error
	remedy string
}

func (h remedyError) Error() string {
	return strings.TrimSuffix(h.error.Error(), ".") + ". " + h.remedy
}

func (h remedyError) Unwrap() error { return h.error }

// alertExpired is the TLS certificate_expired alert.
const alertExpired = 45

// withRemedy adds advice to errors with a known cause. Set secure if the connection uses TLS.
func withRemedy(err error, secure bool) error {
	replyErr, _ := errors.AsType[resp.Error](err)
	invalid, _ := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case strings.HasPrefix(string(replyErr), "NOAUTH "), strings.HasPrefix(string(replyErr), "WRONGPASS "):
		return remedyError{err, "Set the environment variable REDISCLI_AUTH to the password, and pass --user for a non-default user."}
	case invalid.Cert != nil && invalid.Reason == x509.Expired:
		return remedyError{err, "Renew the node's certificate; see \"holdfast runbook certificate-expired\". Until then, use --insecure to skip verification."}
	case secure && strings.HasSuffix(err.Error(), tls.AlertError(alertExpired).Error()):
		return remedyError{err, "The certificate in --cert has expired; see \"holdfast runbook certificate-expired\". Until it is renewed, you can use the status page on any node's metrics-port (default 9121)."}
	case !secure && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return remedyError{err, "If this port uses TLS, add --tls, --cacert, --cert and --key."}
	}
	return err
}
