// A driver for driver.sh, which defines VERSION. It is in use while /dev/hsdemo is open.
#include <linux/fs.h>
#include <linux/miscdevice.h>
#include <linux/module.h>

static int level;
module_param(level, int, 0444);

static const struct file_operations operations = { .owner = THIS_MODULE };
static struct miscdevice device = { .minor = MISC_DYNAMIC_MINOR, .name = "hsdemo", .fops = &operations };

static int __init load(void)
{
    // This level reaches the console of a quiet kernel.
    pr_err("hsdemo loaded " VERSION "\n");
    return misc_register(&device);
}

static void __exit unload(void)
{
    misc_deregister(&device);
}

module_init(load);
module_exit(unload);
MODULE_VERSION(VERSION);
MODULE_DESCRIPTION("Driver for a test of updates");
MODULE_LICENSE("Dual MIT/GPL");
