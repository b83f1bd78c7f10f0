package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/holdfast/holdfast/internal/sys/codec"
)

// The contents of a file are its name without the sum, a line feed, and the payload. That of a state
// is JSON. Others are compressed, and the whole file is encrypted with age if there are recipients.

// encrypted is how files that age has encrypted begin.
const encrypted = "age-encryption.org/"

// Making these costs more than most files. They are safe for concurrent use.
var (
	encoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest))
	})
	decoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxFile))
	})
)

// pack returns the contents of a file.
func pack(f *file, payload []byte, to []age.Recipient) ([]byte, error) {
	contents := append([]byte(f.head()), '\n')
	if f.kind == kindState {
		return append(contents, payload...), nil
	}
	z, err := encoder()
	if err != nil {
		return nil, err
	}
	contents = z.EncodeAll(payload, contents)
	if len(to) == 0 {
		return contents, nil
	}
	var out bytes.Buffer
	w, err := age.Encrypt(&out, to...)
	if err == nil {
		_, err = w.Write(contents)
	}
	if err == nil {
		err = w.Close()
	}
	return out.Bytes(), err
}

// check compares the contents of a file with its sum.
func check(f *file, contents []byte) error {
	if sumOf(contents) != f.sum {
		return fmt.Errorf("%w: %s is not what was written", ErrDamaged, f.name())
	}
	return nil
}

// unpack checks the contents of a file and returns the payload.
func (keys Keys) unpack(f *file, contents []byte) ([]byte, error) {
	if err := check(f, contents); err != nil {
		return nil, err
	}
	if bytes.HasPrefix(contents, []byte(encrypted)) {
		if len(keys) == 0 {
			return nil, ErrEncrypted
		}
		r, err := age.Decrypt(bytes.NewReader(contents), keys...)
		if err == nil {
			contents, err = io.ReadAll(r)
		}
		if err != nil {
			return nil, fmt.Errorf("decrypt %s: %w", f.name(), err)
		}
	}
	head, payload, _ := bytes.Cut(contents, []byte("\n"))
	if string(head) != f.head() {
		return nil, fmt.Errorf("%w: %s has another name inside", ErrDamaged, f.name())
	}
	if f.kind == kindState {
		return payload, nil
	}
	z, err := decoder()
	if err != nil {
		return nil, err
	}
	if payload, err = z.DecodeAll(payload, nil); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, f.name(), err)
	}
	return payload, nil
}

// ErrEncrypted is why a backup cannot be read without a key.
var ErrEncrypted = errors.New("the backup is encrypted: --identity must name the file with the age key")

// Recipients reads the public keys of those who can read a backup, separated by spaces.
func Recipients(words string) ([]age.Recipient, error) {
	if strings.TrimSpace(words) == "" {
		return nil, nil
	}
	return age.ParseRecipients(strings.NewReader(strings.Join(strings.Fields(words), "\n")))
}

// Keys decrypt backups.
type Keys []age.Identity

// Identities reads a file with the keys that decrypt a backup. Without a path there are none.
func Identities(path string) (Keys, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path) //nolint:gosec // the operator's file
	if err != nil {
		return nil, err
	}
	keys, err := age.ParseIdentities(f)
	if err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return keys, errors.Join(err, f.Close())
}

// appendEntry appends an entry to the payload of a log file:
//
//	type, term, length, data
func appendEntry(dst []byte, e *Entry) []byte {
	return codec.AppendBytes(binary.AppendUvarint(append(dst, e.Type), e.Term), e.Data)
}

// entries calls fn with the entries of a log file.
func entries(f *file, payload []byte, fn func(e *Entry) error) error {
	r := codec.Reader{Rest: payload}
	for index := f.first; index <= f.last; index++ {
		e := Entry{Index: index, Type: r.Byte(), Term: r.Uvarint(), Data: r.Bytes()}
		if r.Bad {
			break
		}
		if err := fn(&e); err != nil {
			return err
		}
	}
	if !r.Done() {
		return fmt.Errorf("%w: %s does not hold its entries", ErrDamaged, f.name())
	}
	return nil
}
