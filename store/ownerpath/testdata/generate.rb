# Usage: ruby generate.rb SEED COUNT. See TestAgreesWithSerializers for the output.

require "set"

module Tagged; end
class Account; end
class Café; end
class Session < Hash; end
class Roles < Array; end
class Name < String; end
Pair = Struct.new(:user, :id)
Dumped = Struct.new(:text) { def _dump(_) = text.dup }
Wrapped = Struct.new(:value) { def marshal_dump = [value] }

WORDS = ["user", "id", "a/b~", "@id", "é😀", "\xff".b, "sjis".encode("Shift_JIS"), "@\x06", ";\0",
         "I\"\tuser\x06:\x06ETi\x06", "\x04\b{\x06"].each(&:freeze)
INTEGERS = [0, 122, 123, 124, 256, 257, 65_537, 2**24, 2**30, 2**40, 2**64 - 1, 2**64].flat_map { [_1, -_1] }

def word
  text = WORDS.sample
  [text, text.dup, text.to_sym, Name.new(text)].sample
end

def other(pool)
  [nil, true, false, 1.5, Float::NAN, "", "x" * 257, /user/i, 1..2, 1r / 3, String, Tagged, Set[1],
   Time.at(1, 5, :nsec), Time.at(1).utc, Café.new, Dumped.new(WORDS.sample), Wrapped.new(pool.sample)].sample
end

def build(depth, pool)
  return pool.sample if rand(6).zero?
  return [word, INTEGERS.sample, other(pool)].sample.tap { pool << _1 } if rand(5) >= depth

  value = [[], Roles.new, {}, Session.new, Hash.new(word), {}.compare_by_identity, Account.new, Pair.new].sample
  pool << value # before its members, so that cycles occur
  value.extend(Tagged) if rand(6).zero?
  value.instance_variable_set(:@note, word) if rand(6).zero?
  rand(7).times { add(value, build(depth - 1, pool)) }
  value
end

def add(container, item)
  case container
  when Array then container << item
  when Hash then container[[word, word, word, -7, 2**40, [word], Time.at(2), Café.new].sample] = item
  when Pair then container[rand(2)] = item
  else container.instance_variable_set(%i[@user @id @é].sample, item)
  end
end

def name?(value) = [String, Symbol, Integer].any? { _1 === value }

def members(value)
  case value
  when Array then value.each_with_index.map { |item, i| [i, item] }
  when Hash, Pair then value.each_pair.to_a.select { |key, _| name?(key) }
  when Account then value.instance_variables.map { [_1[rand(2)..], value.instance_variable_get(_1)] }
  else []
  end
end

def walk(value, path)
  all = members(value)
  key, item = all.sample
  if key && path.count("/") < 12
    if rand(20).zero?
      # An object as a key might stand for any name.
      sure = Hash === value && value.keys.none? { Time === _1 }
      return [path + "/absent", sure ? "anonymous" : "unreadable"]
    end
    path += "/" + key.to_s.b.gsub(%r{[~/@]}, "~" => "~0", "/" => "~1", "@" => "~2")
    return all.one? { |name, _| name.to_s.b == key.to_s.b } ? walk(item, path) : [path, "unreadable"]
  end
  return [path, "anonymous"] if !value || value == ""

  owned = value.is_a?(Integer) ? value.abs < 2**64 : name?(value)
  [path, owned ? "=#{value}" : "unreadable"]
end

srand(Integer(ARGV[0]))
Integer(ARGV[1]).times do
  root = build(5, [])
  fields = [Marshal.dump(root), *Array.new(10) { walk(root, "@marshal".b) }.flatten]
  puts fields.map { _1.unpack1("H*") }.join(" ")
end
