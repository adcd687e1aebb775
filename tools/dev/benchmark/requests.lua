-- The requests of the groups `http`, `libsql` and `peers`, for wrk. over_http.py passes these arguments:
--
--     insert WARM_UP_S MEASURED_S FIRST       inserts unique numbers from FIRST on, so that lost and repeated rows show
--     etcd WARM_UP_S MEASURED_S FIRST         the same as keys of etcd
--     dqlite WARM_UP_S MEASURED_S FIRST       the same as keys of dqlite-demo
--     read WARM_UP_S MEASURED_S KEYS          reads random keys from 1 to KEYS
--     update WARM_UP_S MEASURED_S KEYS        changes the rows of such keys
--     transaction WARM_UP_S MEASURED_S KEYS   "read, then write" of workloads.py, with a request for each statement
--
-- With a fifth argument, `libsql`, dust's requests are in that protocol. A transaction needs it, and a thread for each
-- connection. All others need a single thread.
--
-- No work is begun after the measured time, so the last requests are answered before wrk ends. The output ends with the
-- three lines of `run` in script.c. Its fourth number is that of the requests or transactions that were begun, and its
-- latencies are the percentiles of the requests.
local ffi = require("ffi")
ffi.cdef("int clock_gettime(int clock, long time[2]);")

local CLOCK_MONOTONIC, FOREVER_MS = 1, 1e9
local time = ffi.new("long[2]")
local EXPECTED = {insert = '"rows_affected":1', update = '"rows_affected":1', read = '"values"', -- in an answer
                  etcd = '"revision"', dqlite = "done"}
local EXPECTED_OF_LIBSQL = {insert = '"affected_row_count":1', update = '"affected_row_count":1', read = '"rows":[[',
                            transaction = '"type":"ok"'}
local STATEMENTS = {"BEGIN IMMEDIATE", "SELECT balance FROM accounts WHERE id = ?",
                    "UPDATE accounts SET balance = ? + 1 WHERE id = ?", "COMMIT"}
local work, from, ends, first_or_keys, is_libsql
local clients = {}
local step, baton, account, balance = 1, "null", nil, nil -- of the transaction
sent, acknowledged, measured, failures, failure = 0, 0, 0, 0, "" -- global, so that done() can read them

local function now()
    ffi.C.clock_gettime(CLOCK_MONOTONIC, time)
    return tonumber(time[0]) + tonumber(time[1]) / 1e9
end

function setup(thread)
    table.insert(clients, thread)
end

function init(args)
    work = args[1]
    from = now() + args[2]
    ends = from + args[3]
    first_or_keys = tonumber(args[4])
    is_libsql = args[5] == "libsql"
    math.randomseed(now()) -- or an update would repeat an earlier one, and change nothing
    wrk.headers["Content-Type"] = "application/json"
end

function delay()
    return (step > 1 or now() < ends) and 0 or FOREVER_MS
end

-- As @libsql/client sends it.
local function libsql_request(sql, values, closes)
    local args = {}
    for i, value in ipairs(values) do
        args[i] = '{"type":"' .. (type(value) == "number" and "integer" or "text") .. '","value":"' .. value .. '"}'
    end
    return wrk.format("POST", "/v2/pipeline", nil, string.format(
        '{"baton":%s,"requests":[{"type":"execute","stmt":{"sql":"%s","args":[%s],"named_args":[],"want_rows":true}}%s]}',
        baton, sql, table.concat(args, ","), closes and ',{"type":"close"}' or ""))
end

local function statement(path, sql, values)
    if is_libsql then
        return libsql_request(sql, values, true)
    end
    for i, value in ipairs(values) do
        values[i] = type(value) == "number" and value or '"' .. value .. '"'
    end
    return wrk.format("POST", path, nil, '[["' .. sql .. '",' .. table.concat(values, ",") .. "]]")
end

function request()
    if step == 1 then
        sent = sent + 1
    end
    if work == "transaction" then
        account = step == 1 and math.random(first_or_keys) or account
        return libsql_request(STATEMENTS[step], ({{}, {account}, {balance, account}, {}})[step], step == #STATEMENTS)
    end
    local name = string.format("%020.0f", first_or_keys + sent)
    if work == "insert" then
        return statement("/db/execute", "INSERT INTO foo(name) VALUES(?)", {name})
    elseif work == "update" then
        return statement("/db/execute", "UPDATE p SET name = ? WHERE id = ?", {name, math.random(first_or_keys)})
    elseif work == "etcd" then -- it expects base64, and any 20 digits are that
        return wrk.format("POST", "/v3/kv/put", nil, '{"key":"' .. name .. '"}')
    elseif work == "dqlite" then
        return wrk.format("PUT", "/" .. name, nil, "")
    end
    return statement("/db/query?level=linearizable", "SELECT name FROM p WHERE id = ?", {math.random(first_or_keys)})
end

function response(status, _, body)
    local expected = (is_libsql and EXPECTED_OF_LIBSQL or EXPECTED)[work]
    if status ~= 200 or not body:find(expected, 1, true) or body:find('"error"', 1, true) then
        failures = failures + 1
        failure = status .. ": " .. body:sub(1, 180):gsub("\n$", ""):gsub("\n", " ")
        step, baton = 1, "null"
        return
    end
    if work == "transaction" and step < #STATEMENTS then
        step, baton, balance = step + 1, body:match('"baton":("[^"]*")'), tonumber(body:match('"value":"(%d+)"'))
        return
    end
    step, baton = 1, "null"
    acknowledged = acknowledged + 1
    local at = now()
    if at >= from and at < ends then
        measured = measured + 1
    end
end

local function total(name)
    local sum = 0
    for _, client in ipairs(clients) do
        sum = sum + client:get(name)
    end
    return sum
end

function done(summary, latency)
    local lost = summary.errors.connect + summary.errors.read + summary.errors.write
    local example = lost > 0 and "a connection has failed" or ""
    for _, client in ipairs(clients) do
        example = example == "" and client:get("failure") or example
    end
    print(total("acknowledged"), total("measured"), total("failures") + lost, total("sent"))
    print(example)
    for percent = 0.5, 99.5 do
        io.write(string.format("%.0f ", latency:percentile(percent) * 1000))
    end
    print()
end
