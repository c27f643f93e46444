-- The command `transfer` of plugins/recipes/bank, for Redis. KEYS: from, to. ARGV: amount.
if KEYS[1] == KEYS[2] then
  return redis.error_reply('ERR from and to must differ')
end
local from = tonumber(redis.call('GET', KEYS[1]))
local to = tonumber(redis.call('GET', KEYS[2]))
local amount = tonumber(ARGV[1])
if not from or not to then
  return redis.error_reply('ERR there is no such account')
end
if from < amount then
  return redis.error_reply('ERR the balance is too low')
end
-- With SET, Redis would have to format two floating-point numbers.
redis.call('INCRBY', KEYS[2], ARGV[1])
return redis.call('DECRBY', KEYS[1], ARGV[1])
