package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/holdfast/holdfast/internal/sys/codec"
	"github.com/holdfast/holdfast/internal/sys/durable"
)

// A file consists of its name without the checksum, a line feed, and the payload. A manifest's
// payload is JSON. Other payloads are compressed, and the whole file is then encrypted with age if
// there are recipients.

const ageHeader = "age-encryption.org/"

// The codecs are shared because creating one costs more than processing a typical file. They are
// safe for concurrent use.
var (
	encoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest))
	})
	decoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxFile))
	})
)

// pack returns the contents of f and their checksum. It compresses, encrypts and hashes in a single
// pass, so that pacer governs all three.
func pack(f *file, payload []byte, to []age.Recipient, pacer *durable.Pacer) ([]byte, sum, error) {
	var stored bytes.Buffer
	hash := sha256.New()
	out := io.MultiWriter(&stored, hash)

	if len(to) == 0 || f.kind == kindManifest {
		err := writePlaintext(out, f, payload, pacer)
		return stored.Bytes(), sum(hash.Sum(nil)), err
	}

	encrypted, err := age.Encrypt(out, to...)
	if err != nil {
		return nil, sum{}, err
	}
	err = errors.Join(writePlaintext(encrypted, f, payload, pacer), encrypted.Close())
	return stored.Bytes(), sum(hash.Sum(nil)), err
}

func writePlaintext(out io.Writer, f *file, payload []byte, pacer *durable.Pacer) error {
	if _, err := io.WriteString(out, f.head()+"\n"); err != nil {
		return err
	}
	if f.kind == kindManifest {
		_, err := out.Write(payload)
		return err
	}
	return compress(out, payload, pacer)
}

// compress writes the compressed payload to out. With a pacer, it compresses a large payload in
// steps, because commands would otherwise wait for the CPU for tens of milliseconds.
func compress(out io.Writer, payload []byte, pacer *durable.Pacer) error {
	const stepBytes = 256 << 10
	if pacer == nil || len(payload) <= stepBytes {
		z, err := encoder()
		if err != nil {
			return err
		}
		_, err = out.Write(z.EncodeAll(payload, nil))
		return err
	}

	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	z.ResetContentSize(out, int64(len(payload)))

	for step := range slices.Chunk(payload, stepBytes) {
		if _, err := z.Write(step); err != nil {
			return err
		}
		pacer.Pace(len(step))
	}
	return z.Close()
}

func check(f *file, contents []byte) error {
	if sumOf(contents) != f.sum {
		return fmt.Errorf("%w: checksum mismatch in %s", ErrCorrupt, f.name())
	}
	return nil
}

func (keys Keys) unpack(f *file, contents []byte) ([]byte, error) {
	if err := check(f, contents); err != nil {
		return nil, err
	}
	if bytes.HasPrefix(contents, []byte(ageHeader)) {
		if len(keys) == 0 {
			return nil, ErrEncrypted
		}
		r, err := age.Decrypt(bytes.NewReader(contents), keys...)
		if _, wrongKey := errors.AsType[*age.NoIdentityMatchError](err); wrongKey {
			err = ErrWrongKey
		}
		if err == nil {
			contents, err = io.ReadAll(r)
		}
		if err != nil {
			return nil, fmt.Errorf("decrypt %s: %w", f.name(), err)
		}
	}
	head, payload, _ := bytes.Cut(contents, []byte("\n"))
	if string(head) != f.head() {
		return nil, fmt.Errorf("%w: the header of %s does not match its name", ErrCorrupt, f.name())
	}
	if f.kind == kindManifest {
		return payload, nil
	}
	z, err := decoder()
	if err != nil {
		return nil, err
	}
	if payload, err = z.DecodeAll(payload, nil); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrCorrupt, f.name(), err)
	}
	return payload, nil
}

// ErrEncrypted is returned when an encrypted backup is read without a key.
var ErrEncrypted = errors.New("the backup is encrypted: pass the age key file with --identity")

// ErrWrongKey is returned when none of the given keys decrypts a backup.
var ErrWrongKey = errors.New("the backup is encrypted to other recipients: add their key to the --identity file")

// Recipients parses a space-separated list of age public keys.
func Recipients(fields string) ([]age.Recipient, error) {
	if strings.TrimSpace(fields) == "" {
		return nil, nil
	}
	return age.ParseRecipients(strings.NewReader(strings.Join(strings.Fields(fields), "\n")))
}

// Keys holds the age identities that decrypt backups.
type Keys []age.Identity

// Identities reads the age keys in a file. It returns nil if path is empty.
func Identities(path string) (Keys, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path) //nolint:gosec // the path comes from the operator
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
		return fmt.Errorf("%w: %s does not contain the expected entries", ErrCorrupt, f.name())
	}
	return nil
}
