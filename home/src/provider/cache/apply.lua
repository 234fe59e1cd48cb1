-- Takes a live message. ARGV: boot, n, full, status, most fields, Sentinel's epoch or -1, number of removals, these
-- fields, then pairs of a field and its value. Returns 0 if earlier messages are missing.
local n, first_pair = tonumber(ARGV[2]), 8 + tonumber(ARGV[7])
local last = redis.call('HMGET', key, 'boot', 'n')
local is_same_boot = last[1] == ARGV[1]
if is_same_boot and n < tonumber(last[2]) then return 1 end
if ARGV[3] == '1' then
  redis.call('DEL', key)
elseif not is_same_boot or n > tonumber(last[2]) + 1 then
  return 0
end
for i = 8, first_pair - 1 do redis.call('HDEL', key, ARGV[i]) end
for i = first_pair, #ARGV, 2 do redis.call('HSET', key, ARGV[i], ARGV[i + 1]) end
if redis.call('HLEN', key) > tonumber(ARGV[5]) then
  redis.call('DEL', key)
  return 0
end
local time = redis.call('TIME')
local arrival = string.format('%.0f', time[1] * 1000 + math.floor(time[2] / 1000))
redis.call('HSET', key, 'boot', ARGV[1], 'n', ARGV[2], 'status', ARGV[4], 'arrival', arrival, 'provider', provider)
if ARGV[6] ~= '-1' then redis.call('HSET', key, 'epoch', ARGV[6]) end
redis.call('EXPIRE', key, 30 * 86400)
return 1
