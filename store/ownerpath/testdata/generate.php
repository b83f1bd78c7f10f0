<?php

// Usage: php generate.php SEED COUNT php|phpsession. See TestAgreesWithSerializers for the output.

enum Suit
{
    case Hearts;
}

class Account
{
    public function __construct(public $id = 1, protected $user = 2, private $name = 3) {}

    public function members(): array { return get_object_vars($this); }
}

class Token
{
    public function __construct(public array $items) {}

    public function __serialize(): array { return $this->items; }
}

class Legacy implements Serializable
{
    public function serialize() { return pick(WORDS); }

    public function unserialize($data) {}
}

const WORDS = ['user', 'id', '0', '-7', 'a/b~', '@id', "é\xff", "\0*\0user", '}', '";}', 'a:1:{',
    '";s:4:"user";i:666;', ';user|i:666;', 'R:1;'];

function pick(array $list) { return $list[array_rand($list)]; }

/** Returns random members, some of which are shared with earlier ones. */
function members(int $depth, array &$pool, bool $legacy): array
{
    $items = [];
    for ($n = mt_rand(1, 5); $n > 0; $n--) {
        $key = mt_rand(0, 2) ? pick(WORDS) : $n;
        unset($items[$key]);
        if ($legacy) { // references after a Serializable object cannot be followed
            $items[$key] = mt_rand(0, 4) ? build($depth, $pool, $legacy) : new Legacy();
        } elseif ($pool && mt_rand(0, 5) === 0) {
            $items[$key] = &$pool[array_rand($pool)];
        } elseif ($pool && mt_rand(0, 5) === 0) {
            $items[$key] = pick($pool);
        } else {
            $value = build($depth, $pool, $legacy);
            $pool[] = $value;
            $items[$key] = &$pool[array_key_last($pool)];
        }
    }
    return $items;
}

function build(int $depth, array &$pool, bool $legacy)
{
    if (mt_rand(0, 4) >= $depth) {
        return mt_rand(0, 1) ? pick(WORDS) . pick(WORDS) : pick([null, false, true, 1.5, INF, -INF, NAN, 0,
            PHP_INT_MIN, PHP_INT_MAX, '', [], str_repeat('x', 257), Suit::Hearts,
            new DateTime('2020-01-01'), new ArrayObject([1])]);
    }
    $items = members($depth - 1, $pool, $legacy);
    return match (mt_rand(0, 3)) {
        0 => new Account(...array_values($items)),
        1 => new Token(array_values($items)),
        default => $items,
    };
}

function walk($value, string $path): array
{
    if ($value === null || $value === false || $value === '') {
        return [$path, 'anonymous'];
    }
    $members = $value instanceof Account ? $value->members() : ($value->items ?? $value);
    if (is_array($members) && $members && substr_count($path, '/') < 12) {
        $key = mt_rand(0, 20) ? array_rand($members) : 'absent';
        if ($key === 'absent' && is_object($value)) {
            return ["$path/absent", 'unreadable'];
        }
        $step = strtr($key, ['~' => '~0', '/' => '~1', '@' => '~2']);
        return walk($members[$key] ?? null, "$path/$step");
    }
    return [$path, is_int($value) || is_string($value) ? "=$value" : 'unreadable'];
}

[, $seed, $count, $format] = $argv;
mt_srand((int) $seed);
session_start(['save_path' => sys_get_temp_dir(), 'use_cookies' => 0]);
for ($i = 0; $i < $count; $i++) {
    $pool = [];
    $_SESSION = [];
    $items = members(4, $pool, $i % 4 === 0);
    foreach (array_keys($items) as $key) {
        $_SESSION[strtr("$key.", '|', '!')] = &$items[$key];
    }
    $fields = [$format === 'php' ? serialize($_SESSION) : session_encode()];
    for ($n = 0; $n < 10; $n++) {
        array_push($fields, ...walk($_SESSION, "@$format"));
    }
    echo implode(' ', array_map('bin2hex', $fields)), "\n";
}
session_destroy();
