package main

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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
