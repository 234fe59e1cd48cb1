"""Converts a small chat model for llama-server: small-model.py DOWNLOAD_FOLDER OUTPUT.gguf

Needs: pip install gguf huggingface_hub
"""

# mypy: disable-error-code="import-not-found"
import json
import sys
from pathlib import Path

import gguf
import numpy as np
from huggingface_hub import hf_hub_download


def read(name: str) -> bytes:
    return Path(hf_hub_download("HuggingFaceTB/SmolLM2-135M-Instruct", name, local_dir=sys.argv[1])).read_bytes()


config, tokenizer = json.loads(read("config.json")), json.loads(read("tokenizer.json"))
out = gguf.GGUFWriter(sys.argv[2], "llama")
out.add_context_length(config["max_position_embeddings"])
out.add_embedding_length(config["hidden_size"])
out.add_block_count(config["num_hidden_layers"])
out.add_feed_forward_length(config["intermediate_size"])
out.add_head_count(config["num_attention_heads"])
out.add_head_count_kv(config["num_key_value_heads"])
out.add_layer_norm_rms_eps(config["rms_norm_eps"])
out.add_rope_freq_base(config["rope_theta"])

words = tokenizer["model"]["vocab"]
special = {token["id"] for token in tokenizer["added_tokens"]}
out.add_tokenizer_model("gpt2")
out.add_tokenizer_pre("smollm")
out.add_token_list(sorted(words, key=words.get))
out.add_token_types([gguf.TokenType.CONTROL if i in special else gguf.TokenType.NORMAL for i in range(len(words))])
out.add_token_merges([pair if isinstance(pair, str) else " ".join(pair) for pair in tokenizer["model"]["merges"]])
out.add_bos_token_id(config["bos_token_id"])
out.add_eos_token_id(config["eos_token_id"])
out.add_add_bos_token(False)
out.add_chat_template(json.loads(read("tokenizer_config.json"))["chat_template"])

file = read("model.safetensors")
start = 8 + int.from_bytes(file[:8], "little")
names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
head = config["hidden_size"] // config["num_attention_heads"]
for name, entry in json.loads(file[8:start]).items():
    if name == "__metadata__":
        continue
    begin, end = entry["data_offsets"]
    # A bfloat16 is the upper half of a float32.
    halves = np.frombuffer(file[start + begin : start + end], "<u2")
    tensor = (halves.astype("<u4") << 16).view("<f4").reshape(entry["shape"])
    if "q_proj" in name or "k_proj" in name:
        # llama.cpp expects the two halves of each head interleaved.
        tensor = tensor[[row // head * head + row % head // 2 + row % 2 * (head // 2) for row in range(len(tensor))]]
    tensor = tensor.astype("<f2") if tensor.ndim == 2 else tensor
    out.add_tensor(names.get_name(name, try_suffixes=(".weight",)), tensor)
out.write_header_to_file()
out.write_kv_data_to_file()
out.write_tensors_to_file()
out.close()
