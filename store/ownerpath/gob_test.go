package ownerpath_test

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

type (
	gobKey     string
	gobEntity  struct{ ID int64 }
	gobAccount struct {
		Created time.Time
		Extra   any
		Entity  gobEntity
		Parent  *gobAccount
		Roles   []string
		Pair    [2]any
		None    [0]int
		Counts  map[int]uint
		Active  bool
		Score   complex128
		Name    string
		Token   []byte
	}
	gobSession struct {
		Deadline time.Time
		Values   map[string]any
	}
	gobTree map[gobKey]gobTree
)

// gobTypes are the types that occur in interface values.
var gobTypes = sync.OnceValue(func() []any {
	types := []any{"", "", 0, int8(0), uint64(0), false, 1.5, []byte{}, gobKey(""), time.Time{}, new(big.Int), netip.Addr{}}
	types = append(types, struct{}{}, []struct{}{}, gobEntity{}, []gobEntity{}, [][]int{}, map[gobEntity]string{}, gobTree{})
	types = append(types, []any{}, []any{}, map[string]any{}, map[any]any{}, map[any]any{}, &gobAccount{}, gobSession{})
	for _, v := range types {
		gob.Register(v)
	}
	return types
})

type gobGenerator struct{ *rand.Rand }

func pick[T any](rng *rand.Rand, items ...T) T { return items[rng.IntN(len(items))] }

func (g gobGenerator) word() string {
	return pick(g.Rand, "user", "id", "7", "a/b~", "@id", "é\xff", "\x06string\x0c\x06\x00\x04user", strings.Repeat("x", 30))
}

// build returns a random value of type t, which is often the zero value.
func (g gobGenerator) build(t reflect.Type, depth int) reflect.Value {
	v := reflect.New(t).Elem()
	if t == reflect.TypeFor[*big.Int]() {
		return reflect.ValueOf(big.NewInt(5))
	}
	if depth <= 0 || g.IntN(6) == 0 {
		return v
	}
	switch t.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString(g.word())
	case reflect.Int, reflect.Int8, reflect.Int64:
		v.SetInt(pick[int64](g.Rand, 7, -1, 64, -129, math.MinInt64, math.MaxInt64))
	case reflect.Uint, reflect.Uint8, reflect.Uint64:
		v.SetUint(pick[uint64](g.Rand, 7, 127, 128, math.MaxUint64))
	case reflect.Complex128:
		v.SetComplex(1.5 - 2i)
	case reflect.Interface:
		if inner := g.build(reflect.TypeOf(pick(g.Rand, gobTypes()...)), depth); inner.Kind() != reflect.Pointer || !inner.IsNil() {
			v.Set(inner)
		}
	case reflect.Pointer:
		v.Set(g.build(t.Elem(), depth).Addr())
	default:
		g.fill(v, depth-1)
	}
	return v
}

func (g gobGenerator) fill(v reflect.Value, depth int) {
	switch t := v.Type(); t.Kind() {
	case reflect.Struct:
		if t == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Unix(1, 0).UTC()))
		}
		for i := range t.NumField() {
			if t.Field(i).IsExported() {
				v.Field(i).Set(g.build(t.Field(i).Type, depth))
			}
		}
	case reflect.Slice, reflect.Array:
		if n := g.IntN(5); t.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(t, n, n))
		}
		for i := range v.Len() {
			v.Index(i).Set(g.build(t.Elem(), depth))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range g.IntN(6) {
			key := reflect.ValueOf(pick[any](g.Rand, g.word(), g.word(), gobKey(g.word()), 7, uint64(9), gobEntity{1}))
			if t.Key().Kind() != reflect.Interface {
				key = g.build(t.Key(), 2)
			}
			v.SetMapIndex(key, g.build(t.Elem(), depth))
		}
	default:
	}
}

// gobScalar returns the outcome of a path that ends at v.
func gobScalar(v reflect.Value) string {
	switch {
	case !v.IsValid(), v.Kind() == reflect.Bool && !v.Bool():
		return anonymous
	case v.CanInt(), v.CanUint():
		return fmt.Sprint("=", v)
	case v.Kind() != reflect.String && v.Type() != reflect.TypeFor[[]byte]():
		return unreadable
	case v.Len() == 0:
		return anonymous
	}
	return fmt.Sprintf("=%s", v)
}

// gobMembers returns the members of v by name. An omitted field is the zero Value.
func gobMembers(v reflect.Value) map[string][]reflect.Value {
	members := map[string][]reflect.Value{}
	switch {
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			f := v.Field(i)
			composite := f.Kind() == reflect.Array || f.Kind() == reflect.Struct && f.Type() != reflect.TypeFor[time.Time]()
			if f.IsZero() && !composite || f.Kind() == reflect.Slice && f.Len() == 0 {
				f = reflect.Value{}
			}
			if field := v.Type().Field(i); field.IsExported() {
				members[field.Name] = []reflect.Value{f}
			}
		}
	case v.Kind() == reflect.Map:
		for key, member := range v.Seq2() {
			if name, ok := strings.CutPrefix(gobScalar(indirect(key)), "="); ok {
				members[name] = append(members[name], member)
			}
		}
	case v.Kind() == reflect.Array, v.Kind() == reflect.Slice && v.Type() != reflect.TypeFor[[]byte]():
		for i := range v.Len() {
			members[fmt.Sprint(i)] = []reflect.Value{v.Index(i)}
		}
	}
	return members
}

func indirect(v reflect.Value) reflect.Value {
	for v.Kind() == reflect.Interface || v.Kind() == reflect.Pointer {
		v = v.Elem()
	}
	return v
}

var stepEscapes = strings.NewReplacer("~", "~0", "/", "~1", "@", "~2")

// checkGob checks every path into v, and a missing member of every container.
func checkGob(t *testing.T, value, path string, v reflect.Value) {
	t.Helper()
	check := func(path, want string) {
		if got := read(t, path, value); got != want {
			t.Fatalf("%q in %.2000q: got %q, want %q", path, value, got, want)
		}
	}
	v = indirect(v)
	check(path, gobScalar(v))
	if gobScalar(v) == anonymous || gobScalar(v) == unreadable && (v.Kind() == reflect.Map || v.Kind() == reflect.Slice || v.Kind() == reflect.Array) {
		check(path+"/9999", anonymous)
	} else {
		check(path+"/9999", unreadable)
	}
	for name, members := range gobMembers(v) {
		if inner := path + "/" + stepEscapes.Replace(name); len(members) > 1 {
			check(inner, unreadable)
		} else {
			checkGob(t, value, inner, members[0])
		}
	}
}

func encodeGob(tb testing.TB, v any) string {
	tb.Helper()
	gobTypes()
	var out bytes.Buffer
	if err := gob.NewEncoder(&out).Encode(v); err != nil {
		tb.Fatal(err)
	}
	return out.String()
}

func TestAgreesWithGob(t *testing.T) {
	g := gobGenerator{rand.New(rand.NewPCG(testkit.Seed(t), 0))}
	for range 3 * *valuesFlag {
		root := g.build(reflect.TypeOf(pick[any](g.Rand, new(any), &map[any]any{}, &gobSession{}, &gobAccount{})).Elem(), 5)
		checkGob(t, encodeGob(t, root.Addr().Interface()), "@gob", root)
	}
}

// If both Read and encoding/gob can decode a value, they find the same owner.
func FuzzGob(f *testing.F) {
	g := gobGenerator{rand.New(rand.NewPCG(1, 0))}
	for range 20 {
		f.Add(encodeGob(f, g.build(reflect.TypeFor[map[string]any](), 3).Interface()))
	}
	f.Fuzz(func(t *testing.T, value string) {
		var session map[string]any
		got := read(t, "@gob/user", value)
		if got == unreadable || gob.NewDecoder(strings.NewReader(value)).Decode(&session) != nil {
			return
		}
		if want := gobScalar(indirect(reflect.ValueOf(session["user"]))); got != want {
			t.Fatalf("%q: got %q, want %q", value, got, want)
		}
	})
}
