-- hostctl import: runs the commands for several keys, and replies for each key whether it existed.
--
-- ARGV[1] says what happens to a key that exists: 'keep' leaves it alone, 'replace' removes it first, and 'extend' needs it.
-- Then, for each key: the number of its commands, and for each command the number of its words and the words.
local mode, at, existed = ARGV[1], 2, {}
for index, key in ipairs(KEYS) do
    existed[index] = redis.call(mode == 'replace' and 'del' or 'exists', key)
    local runs = mode == 'replace' or (existed[index] == 1) == (mode == 'extend')
    local commands = tonumber(ARGV[at])
    at = at + 1
    for _ = 1, commands do
        local last = at + tonumber(ARGV[at])
        if runs then
            redis.call(unpack(ARGV, at + 1, last))
        end
        at = last + 1
    end
end
return existed
